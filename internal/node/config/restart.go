package config

import (
	"errors"
	"maps"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// Reload returns the flags that a restart with the same arguments and environment would have. It
// returns nil if they name a pipe, which the start has consumed. The error is
// monitor.ErrConfigMissing if the configuration file no longer exists.
func (c *Config) Reload() (*Config, error) {
	for name, v := range c.values {
		isOutput := name == "log-outputs" || name == "audit-log"
		paths := strings.FieldsFunc(v.text, func(r rune) bool { return r == ',' || r == '=' })
		if v.from != fromDefault && !isOutput && slices.ContainsFunc(paths, tlsconfig.IsPipe) {
			return nil, nil
		}
	}
	next, err := Load(c.input)
	if c.Path != "" && errors.Is(err, os.ErrNotExist) {
		return nil, monitor.ErrConfigMissing
	}
	return next, err
}

// setupFlag matches the flags that select a member's data, backup and peer certificates, and
// pathFlag those whose value may be a path.
var (
	setupFlag = textutil.Regexp(`^(name|wal-dir|archive|archive-key|witness|peer-.*)$`)
	pathFlag  = textutil.Regexp(`-(file|dir)$|^(archive|archive-key|witness)$`)
)

// Setup returns the flags with which a command on this machine acts for a member.
func (c *Config) Setup(member *node.Config) health.Setup {
	s, cfg := health.Setup{File: c.Path, ArchiveKey: c.Text("archive-key")}, &member.Server
	s.User = serviceUser()
	if tlsconfig.IsPipe(c.Path) || c.dialect == Etcd { // commands read a file as Serve does
		s.File = ""
	}
	add := func(name, value string) {
		if value != "" {
			s.Flags = append(s.Flags, "--"+name+"="+value)
		}
	}
	if add("config-file", s.File); s.File == "" {
		add("data-dir", cfg.DataDir)
		add("initial-advertise-peer-urls", strings.Join(cfg.InitialCluster[cfg.Name], ","))
	}
	relative := !filepath.IsAbs(cfg.DataDir)
	for _, name := range slices.Sorted(maps.Keys(c.values)) {
		v := c.values[name]
		if strings.HasPrefix(v.text, "s3://") {
			v.text = archiveURL(v.text) // without credentials
		} else if v.text != "" && pathFlag().MatchString(name) && !filepath.IsAbs(v.text) {
			relative = true
		}
		inFile := v.from == fromFile && s.File != ""
		if v.from != fromDefault && !inFile && setupFlag().MatchString(name) {
			add(name, v.text)
		}
	}
	if relative {
		s.Dir, _ = os.Getwd()
	}
	return s
}

// serviceUser returns the name of this process's user if that is a Linux system account, as with
// the packages. The operator then works as root, for whom a check of file permissions would pass.
// Under any other account, and in the images, the operator's commands already run as that user.
func serviceUser() string {
	const firstLoginUID = 1000
	uid := os.Geteuid()
	if runtime.GOOS != "linux" || uid == 0 || uid >= firstLoginUID {
		return ""
	}
	account, err := user.LookupId(strconv.Itoa(uid))
	if err != nil { // runuser requires a name
		return ""
	}
	return account.Username
}

// IsSetupFlag reports whether Setup can return a flag.
func IsSetupFlag(name string) bool {
	return setupFlag().MatchString(name) ||
		slices.Contains([]string{"config-file", "data-dir", "initial-advertise-peer-urls"}, name)
}
