package config

import (
	"regexp"
	"strings"
)

var (
	// secretFlag matches the names of the flags whose value may be a credential.
	secretFlag = regexp.MustCompile(`password|secret|token$|-user$|-key$|header`)
	// urlSecrets matches the parts of a URL that may hold credentials.
	urlSecrets = regexp.MustCompile(`(?s)(://).*@|(\?).*`)
)

// Redacted returns the flags that are set, from any source, without credentials.
func (c *Config) Redacted() map[string]string {
	const hidden = "(hidden)"
	all := make(map[string]string)
	for name, v := range c.values {
		switch {
		case v.from == fromDefault:
		// With both characters, it is unclear where a password ends and the query begins.
		case secretFlag.MatchString(name),
			strings.Contains(v.text, "@") && strings.Contains(v.text, "?"):
			all[name] = hidden
		default:
			all[name] = urlSecrets.ReplaceAllString(v.text, "$1$2"+hidden)
		}
	}
	return all
}
