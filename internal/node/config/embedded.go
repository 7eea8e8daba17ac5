package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/util/disk"
)

// Embedded converts the flags of a member that runs inside another program. It reads no environment
// variables. The caller must set the member's name, addresses, timeouts and TLS.
func Embedded(dataDir string, arguments []string) (*node.Config, []Notice, error) {
	f, err := Load(Input{Arguments: arguments})
	if err != nil {
		return nil, nil, err
	}
	for i := range table {
		if flag := &table[i]; f.Given(flag.Name) && !flag.appliesToEmbedded() {
			return nil, nil, fmt.Errorf("--%s does not apply to an embedded member: remove it, "+
				"and set the field of Config if there is one", flag.Name)
		}
	}
	f.values["data-dir"] = value{dataDir, fromCommandLine}
	cfg, err := NodeConfig(f)
	if err != nil {
		return nil, nil, err
	}
	if a := cfg.Server.Audit; a != nil && IsStdout(a.Path) {
		return nil, nil, fmt.Errorf("--audit-log %s does not apply to an embedded member: "+
			"specify a file", a.Path)
	}
	if a := cfg.Server.Audit; a != nil {
		a.Path = disk.Resolve(a.Path) // each rotation opens it again
	}
	cfg.Clients, cfg.Peers, cfg.HTTP.Embedded = nil, nil, true
	cfg.Server.PeerURLsInferred = false
	// Released programs rely on the absence of these two restrictions.
	cfg.Server.StrictReconfig = cfg.Server.StrictReconfig && f.Given("strict-reconfig-check")
	if !f.Given("max-learners") {
		cfg.Server.MaxLearners = 0
	}
	return cfg, f.Notices, nil
}

// IsStdout reports whether a value of --audit-log names standard output.
func IsStdout(path string) bool { return path == "stdout" || path == "-" || path == "/dev/stdout" }

// appliesToEmbedded reports whether an embedded member accepts the flag. It rejects the flags that
// affect the whole process, and those that kvorum.Config replaces.
func (f *Flag) appliesToEmbedded() bool {
	startsWith := func(prefixes ...string) bool {
		return slices.ContainsFunc(prefixes, func(p string) bool {
			return strings.HasPrefix(f.Name, p)
		})
	}
	switch f.Group {
	case Own:
		return f.Embeddable
	case Member, Auth, Features:
		return !startsWith("name", "data-dir", "listen-", "socket-", "peer-", "memory-mlock",
			"heartbeat-interval", "election-timeout", "max-request-bytes")
	}
	return startsWith("auto-compaction-", "cors", "force-new-cluster", "host-whitelist", "metrics",
		"strict-reconfig-check", "warning-")
}
