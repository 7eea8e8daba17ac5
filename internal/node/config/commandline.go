package config

import (
	"fmt"
	"strings"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

// readArguments parses a command line as Go's flag package does. It accepts -name and --name, with
// the value after "=" or in the next argument. Boolean flags need no value. Positional arguments
// are rejected.
func (s *settings) readArguments(args []string) error {
	old := "" // the previous flag, if it is one that etcd ignores
	for len(args) > 0 {
		arg := args[0]
		args = args[1:]
		name, ok := flagName(arg)
		if !ok {
			if arg == "--" && len(args) > 0 {
				arg = args[0]
			}
			if arg == "--" {
				return nil
			}
			if arg != "-" && strings.HasPrefix(arg, "-") {
				return fmt.Errorf("bad flag syntax: %s", arg)
			}
			suggestion := ""
			if old == "config" {
				suggestion = ", did you mean --config-file " + arg + "?"
			}
			return lateError{
				fmt.Errorf("%q is not a valid flag: flags start with --%s", arg, suggestion),
			}
		}
		name, text, hasText := strings.Cut(name, "=")
		if name == "h" {
			name = "help"
		}
		old = ""
		if name == "config" && hasText && !isOff(text) { // etcd would run without that file
			return fmt.Errorf("unknown flag --%s, did you mean --config-file %s?", name, text)
		}
		if ignored[name] {
			old = name
			s.notices = append(s.notices, Notice{
				Warn: true, Message: "flag is no longer supported - ignoring",
				Attributes: []any{"flag-name", name},
			})
			continue
		}
		if !hasText {
			switch {
			case s.isSwitch(name):
				text = "true"
			case s.exists(name) && (len(args) == 0 || s.isFlag(args[0])):
				return fmt.Errorf("flag requires a value: --%s", name)
			case s.exists(name):
				text, args = args[0], args[1:]
			}
		}
		if !s.exists(name) {
			return fmt.Errorf("unknown flag --%s%s", name, s.didYouMean(name))
		}
		if err := s.set(name, "--"+name, text, fromCommandLine); err != nil {
			return err
		}
	}
	return nil
}

// flagName returns arg without its leading dashes, and reports whether arg is a flag.
func flagName(arg string) (string, bool) {
	name, ok := strings.CutPrefix(arg, "-")
	if !ok {
		return "", false
	}
	name = strings.TrimPrefix(name, "-")
	return name, name != "" && name[0] != '-' && name[0] != '='
}

// isFlag reports whether an argument is a known flag. In the place of a value, it shows that the
// shell has dropped an empty variable.
func (s *settings) isFlag(arg string) bool {
	name, _, _ := strings.Cut(arg, "=")
	return strings.HasPrefix(name, "--") && s.exists(name[len("--"):])
}

func (s *settings) exists(name string) bool {
	_, removed := removedFlags[name]
	return removed || Lookup(canonical(name)) != nil || experimentalGates[name] != ""
}

func (s *settings) isSwitch(name string) bool {
	if experimentalGates[name] != "" || removedFlags[name].Kind == Bool {
		return true
	}
	f := Lookup(canonical(name))
	return f != nil && f.Kind == Bool
}

// flagSynonyms maps flag names that users commonly try to the actual flags.
var flagSynonyms = map[string]string{
	"port": "listen-client-urls", "listen": "listen-client-urls", "dir": "data-dir",
	"peers": "initial-cluster", "cluster": "initial-cluster",
}

// didYouMean suggests the most similar flag.
func (s *settings) didYouMean(name string) string {
	if other := flagSynonyms[name]; other != "" {
		return ", did you mean --" + other + "?"
	}
	var names []string
	for i := range table {
		names = append(names, table[i].Name)
	}
	nearest, _ := textutil.Nearest(name, names)
	return ", did you mean --" + nearest + "?"
}
