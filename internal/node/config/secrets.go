package config

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/raft/backupflags"
	"github.com/kvorum/kvorum/internal/util/secret"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// urlSecrets matches the parts of a URL that may hold credentials.
var urlSecrets = textutil.Regexp(`(?s)(://).*@|(\?).*`)

// secret returns a flag's value. Unlike Text, it distinguishes an empty value from none.
func (c *Config) secret(name string) secret.Value {
	if c.Given(name) || c.isEmpty(name) {
		return secret.Of(c.Text(name))
	}
	return secret.Value{}
}

// addSecrets checks the secrets whose absence turns a protection off. The others are credentials
// for another server, which rejects an empty one.
func (s *builder) addSecrets() error {
	var err error
	s.RootPassword, err = s.flags.rootPassword()
	if s.forCommand {
		return nil
	}
	if err != nil {
		s.RootPassword = ""
		err = s.runWithoutPassword(err)
	}
	return cmp.Or(err, s.checkBackupKey())
}

// runWithoutPassword returns an error unless the member has no use for the invalid root password.
func (s *builder) runWithoutPassword(invalid error) error {
	if !s.started {
		if !s.Server.Autopilot || !s.HasPeers {
			return invalid
		}
		// Only the other members can tell whether this one is new, or has lost its disk.
		s.flags.Warn("a secret is invalid, so this member starts only to replace a lost one",
			"error", invalid.Error())
		s.RootPasswordErr = invalid
		return nil
	}
	enabled, err := node.HasAuth(vfs.Default, s.Server.DataDir)
	switch {
	case err != nil:
		return fmt.Errorf("failed to check whether authentication is enabled (%w), and %w", err,
			invalid)
	case !enabled:
		return fmt.Errorf("authentication is disabled in %s, and %w", s.Server.DataDir, invalid)
	}
	return nil
}

// checkBackupKey keeps an empty --archive-key from producing an unencrypted backup. A member that
// has data serves without a backup, because its cluster may need its vote.
func (s *builder) checkBackupKey() error {
	err := s.flags.checkArchiveKey()
	if err == nil || s.Server.Archive == nil {
		return nil
	}
	if !s.started {
		return err
	}
	s.flags.Warn("this member writes no backup", "error", err.Error())
	s.Server.Archive.Store = backupflags.Disabled(s.Server.Archive.Store, err)
	return nil
}

// CheckSecretsOfRestore rejects an invalid secret that would leave a restored member unprotected.
// hasAuth is set if the restored data has authentication enabled, and archives if the member will
// write to an archive.
func (c *Config) CheckSecretsOfRestore(hasAuth, archives bool) error {
	if _, err := c.rootPassword(); err != nil && !hasAuth {
		return fmt.Errorf("the backup has authentication disabled, and %w", err)
	}
	if archives {
		return c.checkArchiveKey()
	}
	return nil
}

func (c *Config) rootPassword() (string, error) {
	const flag = "initial-root-password"
	password, err := c.secret(flag).Password()
	if password == "-" {
		err = errors.New(`is "-", but a member does not read standard input`)
	}
	return password, c.invalidSecret(flag, err)
}

func (c *Config) checkArchiveKey() error {
	_, err := c.secret("archive-key").Get()
	return c.invalidSecret("archive-key", err)
}

// invalidSecret adds the flag and the remedy to problem, which may be nil.
func (c *Config) invalidSecret(flag string, problem error) error {
	if problem == nil {
		return nil
	}
	variable := Lookup(flag).Variables()[0]
	if as := c.empty[flag]; as != "" && as == strings.ToUpper(as) { // not a flag or a key
		variable = as
	}
	return usage.Errorf("--%s %w: correct the value (in YAML, put it in quotes), or remove the "+
		"setting and %s to run without this protection", flag, problem, variable)
}

// Redacted returns the flags that are set, from any source, without credentials.
func (c *Config) Redacted() map[string]string {
	all := make(map[string]string)
	for name, v := range c.values {
		if v.from != fromDefault {
			all[name] = redacted(name, v.text)
		}
	}
	return all
}

// redacted returns the value of a flag for a log or a bug report.
func redacted(name, text string) string {
	const placeholder = "(hidden)"
	// With both characters, it is unclear where a password ends and the query begins.
	ambiguous := strings.Contains(text, "@") && strings.Contains(text, "?")
	isSecret := strings.HasSuffix(name, "-token") // a guess for a name that is no flag
	if f := Lookup(name); f != nil {
		isSecret = f.Kind == Secret || f.has(hidden)
	}
	if isSecret || ambiguous {
		return placeholder
	}
	return urlSecrets().ReplaceAllString(text, "$1$2"+placeholder)
}
