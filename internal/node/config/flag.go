package config

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// Kind is the type of a flag's value.
type Kind int

// The flag kinds. Integers use Go syntax, so 0x10 is valid.
const (
	Text     Kind = iota // any text
	Bool                 // true or false; true if the value is omitted
	Int                  // a signed integer
	Uint                 // a non-negative integer
	Uint32               // an integer from 0 to 4294967295
	Duration             // such as 1h30m; in a file, also a number of nanoseconds
	URLs                 // comma-separated URLs, possibly none
	List                 // comma-separated strings
	Gates                // Feature=true,Other=false
	JSON                 // a JSON object
	Secret               // a credential or a key file; see secrets.go
)

// Group is a section of the help text.
type Group string

// The flag groups.
const (
	Member     Group = "Member"
	Clustering Group = "Clustering"
	Security   Group = "Security"
	Auth       Group = "Auth"
	Monitoring Group = "Profiling and Monitoring"
	Logging    Group = "Logging"
	Tracing    Group = "Distributed tracing"
	Features   Group = "Features"
	Unsafe     Group = "Unsafe feature"
	Program    Group = "Program"
	Own        Group = "Kvorum extensions"
)

// Groups lists all groups in the order of the help text.
var Groups = []Group{
	Member, Clustering, Security, Auth, Monitoring, Logging, Tracing, Features, Unsafe, Program,
	Own,
}

// trait is a set of properties from which the policies for a flag follow. No policy depends on the
// spelling of a flag's name, so a new flag gets only the traits that its row lists.
type trait uint16

const (
	// embeddable allows the flag in kvorum.Config.Flags. It is not for a flag that affects the
	// whole process, or that a field of kvorum.Config replaces.
	embeddable trait = 1 << iota
	uniform          // all members on one machine can use the same value
	isPath           // the value names a file or a directory; see Config.MapPaths
	hidden           // like a Secret, the value is omitted from logs and bug reports
	isListener       // the value has the URLs of listeners
	forPeers         // a TLS setting of the peer port, not of the client ports

	// protects marks a flag that restricts or records access, or guards against data loss. A member
	// does not start if it would ignore such a setting; see losesProtection. For most protections,
	// one value is as safe as another. cumulative and restricts are the exceptions.
	protects
	needsTLS   // configures the TLS of a port, without turning it on
	cumulative // two values were probably both meant to apply
	restricts  // another value may admit more clients, or keep fewer backups

	anyDuration // a threshold that works with any value
	oftenShort  // a few milliseconds are a plausible value
)

// Flag describes one flag of a member.
type Flag struct {
	// Name is the flag without its leading dashes. See Variables for the corresponding environment
	// variables.
	Name  string
	Kind  Kind
	Group Group
	// Default is the value if the flag is not set.
	Default string
	// Help describes the flag. It has no final period.
	Help string
	// Choices, if not empty, lists the allowed values.
	Choices []string
	// CheckedLate is set if etcd validates the choice only after it has parsed all flags, and
	// therefore exits with a different status for an invalid value.
	CheckedLate bool
	// NoEffect explains why Kvorum ignores the flag. It is empty for a flag that has an effect.
	NoEffect string
	// UsedWith names the boolean flag without which the value is neither used nor validated.
	UsedWith string
	// Lenient replaces an invalid value with the default and warns, because etcd starts with it.
	Lenient bool
	// Common flags are in the short help of kvorum serve.
	Common bool
	// NoEtcdVariable is set for Kvorum's own flags since 0.3.0. An environment that was written for
	// an earlier release may use the name with the prefix ETCD_ for another purpose.
	NoEtcdVariable bool

	traits trait
	// field returns the address of the setting that takes the flag's value; see setFields. It is
	// nil if the builder has to convert the value, or to combine it with other flags.
	field func(*node.Config) any
}

// has reports whether a flag has a trait. f may be nil, as Lookup returns for an unknown name.
func (f *Flag) has(t trait) bool { return f != nil && f.traits&t != 0 }

// Variables returns the environment variables for the flag in order of precedence: KVORUM_NAME,
// then ETCD_NAME. NAME is the flag name in uppercase, with underscores for dashes.
func (f *Flag) Variables() []string {
	name := strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
	if f.NoEtcdVariable {
		return []string{ownPrefix + name}
	}
	return []string{ownPrefix + name, etcdPrefix + name}
}

// FitsAll reports whether all members of a cluster on one machine can use the same value.
func (f *Flag) FitsAll() bool { return f.has(uniform) }

// nonblockingOutput matches a log output such as nonblock:stderr, and its options.
var nonblockingOutput = textutil.Regexp(`(^|,)nonblock:(?://)?([^,?]+)[^,]*`)

// normalize maps the alternative spellings that etcd accepts to the usual one.
func (f *Flag) normalize(text string, d Dialect) string {
	if f.Name == "log-level" {
		if text = strings.ToLower(text); text == "warning" {
			return "warn"
		}
	}
	if f.Name == "log-outputs" { // etcd's logger also takes a path as a URL
		text = strings.ReplaceAll(text, "file:///", "/")
		// RKE2's build of etcd has this scheme. Kvorum queues the lines for every output.
		text = nonblockingOutput().ReplaceAllString(text, "$1$2")
	}
	emptyIsDefault := f.Name == "log-level" || f.Name == "log-format" ||
		f.Name == "auto-compaction-mode" || d == Etcd && f.Kind == URLs && f.Name != "cors"
	if text == "" && emptyIsDefault {
		return f.Default
	}
	return text
}

// checkedWhenUsed reports whether etcd can start despite an invalid value from this source.
// Config.finish then validates the value, once all other values are known.
func (f *Flag) checkedWhenUsed(from source) bool {
	return f.Lenient || f.UsedWith != "" || from == fromFile && f.NoEffect != ""
}

// check validates a value.
func (f *Flag) check(text string) error {
	if len(f.Choices) > 0 && !slices.Contains(f.Choices, text) {
		err := fmt.Errorf("expected %s", orList(quotedIfEmpty(f.Choices)))
		if f.CheckedLate {
			return lateError{err}
		}
		return err
	}
	if f.Name == "memory-budget" {
		_, err := parseMemoryBudget(text)
		return err
	}
	switch f.Kind {
	case Bool:
		if _, err := strconv.ParseBool(text); err != nil {
			return fmt.Errorf("expected true or false")
		}
	case Int:
		if _, err := strconv.ParseInt(text, 0, 64); err != nil {
			return fmt.Errorf("expected an integer%s", withoutUnit(text))
		}
	case Uint:
		if _, err := strconv.ParseUint(text, 0, 64); err != nil {
			return fmt.Errorf("expected a non-negative integer")
		}
	case Uint32:
		if _, err := strconv.ParseUint(text, 0, 32); err != nil {
			return fmt.Errorf("expected an integer from 0 to 4294967295")
		}
	case Duration:
		if _, err := time.ParseDuration(text); err != nil {
			return fmt.Errorf("expected a duration such as 300ms or 1h30m")
		}
	case URLs:
		if f.Name == "cors" {
			_, err := netutil.ParseOrigins(text)
			return err
		}
		if text != "" && text != "*" {
			_, err := netutil.ParseURLs(text)
			return err
		}
	case Gates:
		_, err := parseGates(text)
		return err
	case JSON:
		var v map[string]any
		if err := json.Unmarshal([]byte(text), &v); err != nil {
			return fmt.Errorf("expected a JSON object: %w", err)
		}
	}
	return nil
}

// withoutUnit suggests the number of bytes for a size with a unit, such as 8GiB. It returns "" for
// any other text.
func withoutUnit(text string) string {
	number := strings.TrimRight(strings.ToUpper(text), "IB")
	for i, unit := range []string{"K", "M", "G", "T"} {
		digits, found := strings.CutSuffix(number, unit)
		if n, err := strconv.ParseUint(strings.TrimSpace(digits), 10, 20); found && err == nil {
			return fmt.Sprintf(" without a unit, such as %d", n<<(10*(i+1)))
		}
	}
	return ""
}

// lateError is an invalid argument that etcd detects only after flag parsing. Load does not report
// it as ErrUsage.
type lateError struct{ error }

func (e lateError) Unwrap() error { return e.error }

func quotedIfEmpty(words []string) []string {
	var out []string
	for _, w := range words {
		out = append(out, cmp.Or(w, "nothing"))
	}
	return out
}

// orList joins words as "a, b or c".
func orList(words []string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:len(words)-1], ", ") + " or " + words[len(words)-1]
}
