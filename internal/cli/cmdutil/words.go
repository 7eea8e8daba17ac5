package cmdutil

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

// synonyms maps names that users commonly try to space-separated candidates. The first candidate
// that exists is suggested.
var synonyms = map[string]string{
	"backup": "snapshot", "bench": "hammer", "cluster": "status", "command-timeout": "timeout",
	"consistency": "stale", "create": "grant add", "delete": "del remove",
	"dial-timeout": "timeout", "down": "stop", "endpoint": "endpoints status", "follow": "watch",
	"health": "status", "host": "endpoints", "join": "add", "keys": "get",
	"list": "get status", "load": "hammer", "ls": "list get status", "members": "nodes",
	"off": "disable", "on": "enable", "port": "base-port endpoints", "ports": "base-port",
	"ps": "status", "read": "get", "remove": "del delete", "revision": "rev",
	"rm": "del remove delete", "run": "serve", "server": "serve endpoints", "set": "put",
	"size": "nodes", "start": "up", "timetolive": "ttl", "w": "output", "write": "put",
	"write-out": "output",
}

// synonym returns the element of names that is a synonym of word, or "".
func synonym(word string, names []string) string {
	for _, other := range strings.Fields(synonyms[word]) {
		if slices.Contains(names, other) {
			return other
		}
	}
	return ""
}

// DidYouMean returns ", did you mean X?" for the most similar of names, or "" if none is within the
// edit distance distanceMax.
func DidYouMean(name string, names []string, prefix string, distanceMax int) string {
	best, distance := synonym(name, names), 0
	if best == "" {
		best, distance = textutil.Nearest(name, names)
	}
	if best == "" || distance > distanceMax {
		return ""
	}
	return fmt.Sprintf(", did you mean %s%s?", prefix, best)
}

// commandHint suggests a command for a word that is not among names, the subcommands of cmd. In
// order of preference, it suggests a synonym, a command of that name elsewhere in the tree, or the
// most similar subcommand.
func commandHint(cmd *cobra.Command, word string, names []string) string {
	if hint := DidYouMean(word, names, "", 0); hint != "" {
		return hint
	}
	if found := findElsewhere(cmd, word); found != "" {
		return ", did you mean " + found + "?"
	}
	if hint := DidYouMean(word, names, "", max(len(word)/2, 1)); hint != "" ||
		!cmd.HasParent() {
		return hint
	}
	return ": expected one of " + strings.Join(names, ", ")
}

// findElsewhere returns the commands with the given name at another level of the tree, or "". For
// example, it finds kvorum up stop for "kvorum stop", and kvorum inspect for "kvorum snapshot
// inspect".
func findElsewhere(cmd *cobra.Command, name string) string {
	others := visible(cmd.Root())
	if !cmd.HasParent() {
		others = nil
		for _, parent := range visible(cmd) {
			others = append(others, visible(parent)...)
		}
	}
	var found []string
	for _, other := range others {
		if other.Name() == name || other.Name() == synonyms[name] {
			found = append(found, synopsis(other))
		}
	}
	return strings.Join(found, " or ")
}

// visible returns the subcommands of cmd that the help lists.
func visible(cmd *cobra.Command) []*cobra.Command {
	isHidden := func(c *cobra.Command) bool { return c.Hidden }
	return slices.DeleteFunc(slices.Clone(cmd.Commands()), isHidden)
}

// synopsis returns the path of cmd, with its arguments if those include flags.
func synopsis(cmd *cobra.Command) string {
	if !strings.Contains(cmd.Use, " --") {
		return cmd.CommandPath()
	}
	return cmd.Parent().CommandPath() + " " + cmd.Use
}

// quotingHint returns ", did you mean COMMAND KEY VALUE?" if the arguments are KEY=VALUE or contain
// an unquoted value of several words. Otherwise it returns "".
func quotingHint(cmd *cobra.Command, args, names []string) string {
	last := len(names) - 1
	if len(names) != 2 || names[last] != "VALUE" || Typeset(args) != "" {
		return ""
	}
	key, value, found := strings.Cut(args[0], "=")
	if len(args) > last {
		key, value, found = args[0], strings.Join(args[last:], " "), true
	}
	if !found {
		return ""
	}
	return fmt.Sprintf(", did you mean %s %s %s?", cmd.CommandPath(), textutil.ShellWord(key),
		textutil.ShellWord(value))
}

// AsFlags returns ", did you mean COMMAND --FLAG ARGUMENT?" for a command that received more than n
// arguments. It assigns the extra arguments to the flags in cmd.Use and to --endpoints, and returns
// "" if any are left over.
func AsFlags(cmd *cobra.Command, args []string, n int) string {
	if len(args) <= n {
		return ""
	}
	words, more := append([]string{cmd.CommandPath()}, args[:n]...), args[n:]
	for _, word := range strings.Fields(cmd.Use) {
		name, isFlag := strings.CutPrefix(strings.Trim(word, "[]"), "--")
		switch f := cmd.Flags().Lookup(name); {
		case !isFlag || f == nil:
		case f.Changed:
			words = append(words, "--"+name, f.Value.String())
		case len(more) > 0:
			words, more = append(words, "--"+name, more[0]), more[1:]
		}
	}
	if len(more) == 1 && strings.Contains(more[0], ":") && cmd.Flags().Lookup("endpoints") != nil {
		words, more = append(words, "--endpoints", more[0]), nil
	}
	if len(more) > 0 {
		return ""
	}
	return ", did you mean " + strings.Join(words, " ") + "?"
}

// typeset maps typographic quotes and dashes to their ASCII equivalents.
var typeset = []struct{ marks, plain string }{
	{"\u201c\u201d\u201e\u00ab\u00bb", `"`}, {"\u2018\u2019\u201a", "'"}, {"\u2013\u2014", "--"},
}

// Typeset returns a hint, starting with "; ", to append to a usage error if the command line
// contains typographic quotes or dashes, as pasted from a word processor. Otherwise it returns "".
func Typeset(args []string) string {
	for _, arg := range args {
		for _, t := range typeset {
			at := strings.IndexAny(arg, t.marks)
			// inside a word, the character may be intentional
			if at < 0 || at > 0 && arg[at-1] != '=' {
				continue
			}
			mark, _ := utf8.DecodeRuneInString(arg[at:])
			return fmt.Sprintf("; %c is a typographic character: replace it with %s", mark, t.plain)
		}
	}
	return ""
}
