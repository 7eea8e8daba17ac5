package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

// ignoredVariables have etcd's prefix but are not flags. They cause no warning.
var ignoredVariables = slices.Concat(bitnamiRestores, []string{
	"ETCD_VERIFY", "ETCD_UNSUPPORTED_ARCH", bitnamiPassword, bitnamiPasswordFile,
	"ETCD_CONF_FILE", // Bitnami's image sets it even if the file does not exist
})

// eachVariable calls f for every nonempty variable that names a flag, in order of
// precedence, and warns about unrecognized variables.
func (s *settings) eachVariable(in Input, f func(variable, name, text string) error) error {
	environment := slices.Sorted(slices.Values(in.Environment))
	for _, prefix := range []string{ownPrefix, etcdPrefix} {
		for _, e := range environment {
			variable, text, _ := strings.Cut(e, "=")
			rest, ok := strings.CutPrefix(variable, prefix)
			if !ok || slices.Contains(ignoredVariables, variable) {
				continue
			}
			name := flagOfVariable(rest)
			flag := Lookup(name)
			known := s.exists(name) && name != "version" && name != "help" &&
				(prefix == ownPrefix || flag == nil || !flag.NoEtcdVariable)
			switch {
			case text == "":
				// Environment files for etcd list its unused variables with empty values.
				if known && flag != nil && (prefix == ownPrefix || flag.isDistinctive()) {
					s.noteEmpty(name, variable)
				}
			case known && isScriptVariable(variable, text):
				s.warn("ignoring an environment variable that belongs to another program",
					"environment-variable", variable, "name-for-kvorum", ownPrefix+rest)
			case known:
				if err := f(variable, name, text); err != nil {
					return err
				}
			case strings.HasPrefix(variable, bitnamiFlagPrefix):
				s.ignoreBitnamiFlag(variable, text)
			default:
				s.ignoreUnknownVariable(variable, intendedFlag("", name), text)
			}
		}
	}
	return s.readBitnamiPassword(in, f)
}

// isDistinctive reports whether an ETCD_ variable with this name can only be meant for Kvorum. The
// scripts around etcd use the same prefix, and give single words such as ARCHIVE their own meaning.
func (f *Flag) isDistinctive() bool { return f.Group == Own && strings.Contains(f.Name, "-") }

// downloadName matches the name of a file that has a release of etcd.
var downloadName = textutil.Regexp(`\.(tar|tar\.\w+|tgz|zip)$`)

// isScriptVariable reports whether the variable of one of Kvorum's own flags has a value that only
// makes sense to a script which installs etcd.
func isScriptVariable(variable, text string) bool {
	switch variable {
	case "ETCD_ARCHIVE":
		return downloadName().MatchString(text)
	case "ETCD_JOIN", "ETCD_DISCOVER": // these flags take addresses
		_, err := strconv.ParseBool(yamlBool(text))
		return err == nil
	}
	return false
}

// flagOfVariable converts the part of a variable after its prefix to the form of a flag.
func flagOfVariable(rest string) string {
	return strings.ToLower(strings.ReplaceAll(rest, "_", "-"))
}

// ignoreUnknownVariable reports a variable that sets no flag. intended may be nil. Other commands
// have variables too, such as KVORUM_ENDPOINTS, and Kubernetes defines KVORUM_PORT and others for a
// service named kvorum, so only the similarity to a flag indicates a mistake.
func (s *settings) ignoreUnknownVariable(variable string, intended *Flag, text string) {
	const message = "unrecognized environment variable"
	hasEtcdPrefix := strings.HasPrefix(variable, etcdPrefix)
	if intended == nil {
		if hasEtcdPrefix {
			s.warn(message, "environment-variable", variable)
		}
		s.noteRelatedVariable(variable, text)
		return
	}
	nearest := intended.Variables()[0]
	s.warn(message, "environment-variable", variable, "nearest", nearest)
	if hasEtcdPrefix && intended.Group == Own && !intended.isDistinctive() {
		return // ETCD_ARCHIVE_URL is where a script downloads etcd
	}
	s.unapplied = append(s.unapplied, unappliedSetting{
		flag: intended, text: text,
		problem: fmt.Sprintf("the variable %s is unknown (did you mean %s?)", variable, nearest),
		// A script or a client may have its own path of the same file, so a setting with the right
		// name wins.
		replaced: hasEtcdPrefix,
	})
}

// serviceVariable matches the variables that Kubernetes defines for each service of a namespace.
var serviceVariable = textutil.Regexp(`_(SERVICE_HOST|SERVICE_PORT(_.+)?|PORT(_\d+_.+)?)$`)

// noteRelatedVariable records an unknown variable that is named after a protection.
func (s *settings) noteRelatedVariable(variable, text string) {
	prefix, rest, _ := strings.Cut(variable, "_")
	name := flagOfVariable(rest)
	related := relatedProtection(name)
	if related == nil || serviceVariable().MatchString(variable) {
		return
	}
	// The scripts around etcd have their own variables, such as ETCD_ARCHIVE_URI.
	isForKvorum := related.isDistinctive() && strings.HasPrefix(name, related.Name)
	if prefix+"_" == etcdPrefix && !isForKvorum {
		return
	}
	s.unapplied = append(s.unapplied, unappliedSetting{
		related: related, text: text,
		problem: fmt.Sprintf("the variable %s is unknown (a similar one is %s)", variable,
			related.Variables()[0]),
	})
}

// ignoreVariable reports a variable that a flag or another variable overrides.
func (s *settings) ignoreVariable(variable, name, text string) {
	s.warn("environment variable is ignored because a flag or another variable overrides it",
		"environment-variable", variable, "flag", name)
	s.noteReplaced(name, text, "a flag or another variable overrides "+variable)
}

func (s *settings) setFromVariable(variable, name, text string) error {
	if s.has(name) {
		s.ignoreVariable(variable, name, text)
		return nil
	}
	if err := s.set(name, variable, text, fromEnvironment); err != nil {
		return fmt.Errorf("environment: %w", err)
	}
	if !s.has(name) { // the flag is also set under its other name
		return nil
	}
	s.notices = append(s.notices, Notice{Message: "recognized and used environment variable",
		Attributes: []any{"variable-name", variable, "variable-value", redacted(name, text)}})
	return nil
}
