package config

import (
	"cmp"
	"errors"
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
	s.RootPassword, passwordErr = s.flags.secret("initial-root-password").Password()
	if s.RootPassword == "-" {
		passwordErr = errors.New(`is "-", but a member does not read standard input`)
	}
	if s.Server.Archive != nil {
		_, keyErr = s.flags.secret("archive-key").Get()
	}
	return cmp.Or(s.rejectSecret("initial-root-password", passwordErr),
		s.rejectSecret("archive-key", keyErr))
}

// rejectSecret only warns if the member has data, because an upgrade must not stop it.
func (s *builder) rejectSecret(flag string, problem error) error {
	if problem == nil {
		return nil
	}
	err := usage.Errorf("--%s %w: correct the value (in YAML, put it in quotes), or remove the "+
		"setting and %s to run without this protection", flag, problem, Lookup(flag).Variables()[0])
	if !s.started {
		return err
	}
	s.flags.Warn("a secret is invalid, so the data may be unprotected", "error", err.Error())
	return nil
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
