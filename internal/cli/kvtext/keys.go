package kvtext

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Range holds the flags that extend a key to a key range. At most one of Prefix, FromKey and End
// may be set.
type Range struct {
	// Prefix selects all keys that start with the key. FromKey selects all keys greater than or
	// equal to it.
	Prefix, FromKey bool
	// End is the exclusive end of the range.
	End string
	// Quoted is set if keys are given in the quoted form that commands print; see Read.
	Quoted bool
}

// Add registers the flags for a command that operates on a key range.
func (r *Range) Add(flags *pflag.FlagSet) {
	r.addRange(flags)
	r.AddQuoted(flags)
}

// AddQuoted registers only --quoted, for a command that operates on a single key.
func (r *Range) AddQuoted(flags *pflag.FlagSet) {
	flags.BoolVar(&r.Quoted, "quoted", false,
		`accept KEY as a quoted Go string, the form in which binary keys are printed, such as '"a\x00b"'`)
}

// Read returns the key for a command-line argument. If Quoted is set, it unquotes the argument and
// End.
func (r *Range) Read(word string) (key string, err error) {
	if !r.Quoted {
		return word, nil
	}
	if r.End, err = unquote(r.End); err != nil {
		return "", &usage.Error{Err: err}
	}
	if key, err = unquote(word); err != nil {
		return "", &usage.Error{Err: err}
	}
	return key, nil
}

// unquote reverses terminal.Quote.
func unquote(word string) (string, error) {
	if !strings.HasPrefix(word, `"`) {
		return word, nil
	}
	text, err := strconv.Unquote(word)
	if err != nil {
		return "", fmt.Errorf(`invalid quoted string %.80s: enclose it in double quotes, and `+
			`escape backslashes and quotes as \\ and \"`, word)
	}
	return text, nil
}

// addRange registers --prefix, --from-key and --range-end.
func (r *Range) addRange(flags *pflag.FlagSet) {
	flags.BoolVar(&r.Prefix, "prefix", false,
		"select all keys that start with KEY (all keys if KEY is empty)")
	flags.BoolVar(&r.FromKey, "from-key", false, "select all keys greater than or equal to KEY")
	flags.StringVar(&r.End, "range-end", "",
		"select all keys from KEY up to, but not including, this key")
}

// IsRange reports whether the flags select a range rather than a single key.
func (r *Range) IsRange() bool { return r.Prefix || r.FromKey || r.End != "" }

// Bounds returns the key and range end in the form of the etcd API: the end is nil for a single key
// and "\0" for no upper bound.
func (r *Range) Bounds(key string) (start, end []byte, err error) {
	given := 0
	for _, set := range []bool{r.Prefix, r.FromKey, r.End != ""} {
		if set {
			given++
		}
	}
	start = []byte(key)
	switch {
	case given > 1:
		return nil, nil, usage.Errorf("--prefix, --from-key and --range-end are mutually " +
			"exclusive: specify only one of them")
	case key == "" && !r.Prefix && !r.FromKey:
		return nil, nil, usage.Errorf("the key is empty: specify a key, or use --prefix to " +
			"select all keys")
	case key == "":
		return []byte{0}, []byte{0}, nil
	case r.Prefix:
		return start, PrefixEnd(start), nil
	case r.FromKey:
		return start, []byte{0}, nil
	case r.End != "" && r.End != "\x00" && r.End <= key:
		return nil, nil, usage.Errorf("the range is empty: --range-end %s must sort after the "+
			"key %s", terminal.Quote([]byte(r.End)), terminal.Quote(start))
	case r.End != "":
		return start, []byte(r.End), nil
	}
	return start, nil, nil
}

// IsAllKeys reports whether a key and a range end of the etcd API select every key.
func IsAllKeys(start, end []byte) bool { return string(start) == "\x00" && string(end) == "\x00" }

// PrefixEnd returns the smallest key that is greater than all keys with the given prefix, or "\0"
// (no upper bound) if there is no such key.
func PrefixEnd(prefix []byte) []byte {
	_, end := keyspace.PrefixRange(string(prefix))
	return end
}
