package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

// ignoredVariables have etcd's prefix but are not flags. They cause no warning.
var ignoredVariables = []string{"ETCD_VERIFY", "ETCD_UNSUPPORTED_ARCH"}

// readEnvironment sets flags from environment variables, except for flags that were given on the
// command line.
func (s *settings) readEnvironment(environment []string) error {
	return s.eachVariable(environment, s.setFromVariable)
}

// eachVariable calls f for every nonempty variable that names a flag, in order of
// precedence, and warns about unrecognized variables.
func (s *settings) eachVariable(
	environment []string, f func(variable, name, text string) error,
) error {
	environment = slices.Sorted(slices.Values(environment))
	for _, prefix := range []string{ownPrefix, etcdPrefix} {
		for _, e := range environment {
			variable, text, _ := strings.Cut(e, "=")
			rest, ok := strings.CutPrefix(variable, prefix)
			name := strings.ToLower(strings.ReplaceAll(rest, "_", "-"))
			if f := Lookup(name); f != nil && slices.Contains(f.Variables(), variable) {
				s.mentioned = append(s.mentioned, name)
			}
			if !ok || text == "" || slices.Contains(ignoredVariables, variable) {
				continue
			}
			switch {
			case s.warnOfBitnami(variable, text):
			case prefix == etcdPrefix && Lookup(name) != nil && Lookup(name).NoEtcdVariable:
				s.warn("unrecognized environment variable", "environment-variable", variable)
			case s.exists(name) && name != "version" && name != "help":
				if err := f(variable, name, text); err != nil {
					return err
				}
			case prefix == etcdPrefix:
				s.unknown = append(s.unknown,
					unknownSetting{name, text, "the variable " + variable})
				s.warn("unrecognized environment variable", "environment-variable", variable)
			default:
				if suggestion := misspelled(name); suggestion != nil {
					s.noteUnapplied(suggestion.Name, "the variable", variable, "is unknown")
					s.warn("unrecognized environment variable", "environment-variable", variable,
						"nearest", suggestion.Variables()[0])
				}
			}
		}
	}
	return nil
}

// misspelled returns the flag that an unknown KVORUM_ variable was probably meant to set,
// or nil. Other commands have variables too, such as KVORUM_ENDPOINTS, and Kubernetes
// defines KVORUM_PORT and others for a service named kvorum.
func misspelled(name string) *Flag {
	for i := range table {
		if f := &table[i]; f.Group != Program && textutil.Distance(name, f.Name) <= len(name)/4 {
			return f
		}
	}
	for i := range table {
		if f := &table[i]; f.Group == Own && strings.HasPrefix(name, f.Name+"-") {
			return f
		}
	}
	return nil
}

// ignoreVariable reports a variable that a flag or another variable overrides.
func (s *settings) ignoreVariable(variable, name, text string) {
	s.warn("environment variable is ignored because a flag or another variable overrides it",
		"environment-variable", variable, "flag", name)
	f, used := Lookup(canonical(name)), s.find(canonical(name))
	// No protection is lost with a variable that repeats the default or the value in use.
	if f != nil && used != nil && !f.isSame(text, f.Default) && !f.isSame(text, used.text) {
		s.noteUnapplied(f.Name, "a flag or another variable overrides", variable)
	}
}

func (s *settings) setFromVariable(variable, name, text string) error {
	if s.has(name) {
		s.ignoreVariable(variable, name, text)
		return nil
	}
	if err := s.set(name, variable, text, fromEnvironment); err != nil {
		return fmt.Errorf("environment: %w", err)
	}
	s.notices = append(s.notices, Notice{Message: "recognized and used environment variable",
		Attributes: []any{"variable-name", variable, "variable-value", redacted(name, text)}})
	return nil
}
