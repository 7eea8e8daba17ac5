package config

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/util/secret"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// urlSecrets matches the parts of a URL that may hold credentials.
var urlSecrets = regexp.MustCompile(`(?s)(://).*@|(\?).*`)

// secret returns a flag's value. Unlike Text, it distinguishes an empty value from none.
func (c *Config) secret(name string) secret.Value {
	if c.Given(name) || slices.Contains(c.mentioned, name) {
		return secret.Of(c.Text(name))
	}
	return secret.Value{}
}

// addSecrets checks the secrets whose absence turns a protection off. The others are credentials
// for another server, which rejects an empty one.
func (s *builder) addSecrets() error {
	var passwordErr, keyErr error
	s.RootPassword, passwordErr = s.flags.rootPassword()
	// Only the other members can tell whether this one is new, or has lost its disk.
	if passwordErr != nil && s.Server.Autopilot && s.HasPeers && !s.started && !s.forCommand {
		s.flags.Warn("a secret is invalid, so this member starts only to replace a lost one",
			"error", passwordErr.Error())
		s.RootPasswordErr, passwordErr = passwordErr, nil
	}
	if s.Server.Archive != nil {
		keyErr = s.flags.checkArchiveKey()
	}
	return cmp.Or(s.rejectSecret(passwordErr), s.rejectSecret(keyErr))
}

// rejectSecret only warns if the member has data, because an upgrade must not stop it.
func (s *builder) rejectSecret(err error) error {
	if err == nil || s.forCommand {
		return nil
	}
	if !s.started {
		return err
	}
	s.flags.Warn("a secret is invalid, so the data may be unprotected", "error", err.Error())
	return nil
}

// CheckSecretsOfRestore rejects an invalid secret that would leave a restored member unprotected.
// That member has data, so its start would only warn. hasAuth is set if the restored data has
// authentication enabled, and archives if the member will write to an archive.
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
	return password, invalidSecret(flag, err)
}

func (c *Config) checkArchiveKey() error {
	_, err := c.secret("archive-key").Get()
	return invalidSecret("archive-key", err)
}

// invalidSecret adds the flag and the remedy to problem, which may be nil.
func invalidSecret(flag string, problem error) error {
	if problem == nil {
		return nil
	}
	return usage.Errorf("--%s %w: correct the value (in YAML, put it in quotes), or remove the "+
		"setting and %s to run without this protection", flag, problem, Lookup(flag).Variables()[0])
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
	const hidden = "(hidden)"
	// With both characters, it is unclear where a password ends and the query begins.
	ambiguous := strings.Contains(text, "@") && strings.Contains(text, "?")
	if f := Lookup(name); f != nil && f.Kind == Secret || strings.HasSuffix(name, "-token") ||
		ambiguous {
		return hidden
	}
	return urlSecrets.ReplaceAllString(text, "$1$2"+hidden)
}
