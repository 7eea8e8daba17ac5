package config

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// securityWord matches a part of a name that suggests a security setting, whether or not it exists.
var securityWord = regexp.MustCompile(
	`(^|[-.])(allowed|audit|auth|ca|cert|ciphers?|crl|forbid|security|tls)([-.]|$)`)

// isSecuritySetting reports whether a flag, or an unknown key that is probably meant as one,
// restricts or records access.
func isSecuritySetting(name string) bool {
	if f := Lookup(name); f != nil {
		return f.Group == Security || f.Group == Auth ||
			f.Group == Own && securityWord.MatchString(name)
	}
	if f := misspelled(name); f != nil && isSecuritySetting(f.Name) {
		return true
	}
	return securityWord.MatchString(name)
}

// noteUnapplied records why the setting with this name has no effect, if it concerns security.
func (s *settings) noteUnapplied(name string, words ...string) {
	if isSecuritySetting(name) {
		s.unapplied = append(s.unapplied, strings.Join(words, " "))
	}
}

// unknownSetting is a key or a variable that no flag has.
type unknownSetting struct {
	// name is the key, with its block if it has one, or the variable in the form of a flag.
	name, text string
	// where names it for the operator.
	where string
}

// noteUnknown calls noteUnapplied for the unknown settings, once all known ones have been read. It
// omits those that would change nothing. Many guides have the ca-file of etcd 2 beside
// trusted-ca-file, or a flag's whole name in its block.
func (s *settings) noteUnknown() {
	for _, u := range s.unknown {
		block, key, inBlock := strings.Cut(u.name, ".")
		if !inBlock {
			key = u.name
		}
		key = obsoleteCAFile.ReplaceAllString(key, "${1}trusted-ca-file")
		if f := Lookup(cmp.Or(blocks[block][key], key)); f != nil {
			used := f.Default
			if given := s.find(f.Name); given != nil {
				used = given.text
			}
			if f.isSame(yamlBool(u.text), used) {
				continue
			}
		}
		s.noteUnapplied(u.name, u.where, "is unknown")
	}
}

var obsoleteCAFile = regexp.MustCompile(`^(peer-)?ca-file$`)

// isSame reports whether two texts are the same value of f. A boolean has several spellings.
func (f *Flag) isSame(a, b string) bool {
	if f.Kind != Bool {
		return a == b
	}
	x, _ := strconv.ParseBool(a)
	y, _ := strconv.ParseBool(b)
	return x == y
}

// UnappliedSecurity describes the security settings that a member which runs with c does not apply.
// That includes those that have been edited in the configuration file since the start.
func (c *Config) UnappliedSecurity() []string {
	next, err := c.Reload()
	if next == nil || err != nil { // the startup checks report the error
		return c.unapplied
	}
	all := slices.Clone(next.unapplied)
	for _, name := range keysOf(c.values) {
		if isSecuritySetting(name) && next.Text(name) != c.Text(name) {
			all = append(all, "the change of "+name+" in "+c.Path+" requires a restart")
		}
	}
	return all
}
