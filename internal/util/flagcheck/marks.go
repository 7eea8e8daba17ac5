package flagcheck

import (
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/util/usage"
)

// The keys of the annotations that change the rules for a flag.
const (
	pathMark  = "kvorum-path"
	emptyMark = "kvorum-may-be-empty"
)

// MarkPath declares that the named flags take a file or a directory, for which a standard stream is
// no substitute.
func MarkPath(flags *pflag.FlagSet, names ...string) { mark(flags, pathMark, names) }

// AllowEmpty declares that the empty value of the named flags has a meaning.
func AllowEmpty(flags *pflag.FlagSet, names ...string) { mark(flags, emptyMark, names) }

func mark(flags *pflag.FlagSet, key string, names []string) {
	for _, name := range names {
		if err := flags.SetAnnotation(name, key, []string{"true"}); err != nil {
			panic(err) // the flag is not defined
		}
	}
}

// Value returns a usage error for an empty value, and for "-" as a path.
func Value(flag *pflag.Flag, value string) error {
	switch {
	case value == "-" && flag.Annotations[pathMark] != nil:
		return ErrNoStream("--" + flag.Name)
	case flag.Annotations[emptyMark] != nil:
		return nil
	}
	return NotEmpty(flag, value)
}

// ErrNoStream returns the usage error of a flag or command that received "-" instead of a path.
func ErrNoStream(name string) error {
	return usage.Errorf(`%s does not accept "-" for standard input or output: specify a path`, name)
}
