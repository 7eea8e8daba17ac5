package config

import (
	"fmt"

	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/util/osfile"
)

// Embedded converts the flags of a member that runs inside another program. It reads no environment
// variables. The caller must set the member's name, addresses, timeouts and TLS.
func Embedded(dataDir string, arguments []string) (*node.Config, []Notice, error) {
	f, err := Load(Input{Arguments: arguments})
	if err != nil {
		return nil, nil, err
	}
	for i := range table {
		if flag := &table[i]; f.Given(flag.Name) && !flag.has(embeddable) {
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
		a.Path = osfile.Resolve(a.Path) // each rotation opens it again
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
