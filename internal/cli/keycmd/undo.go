package keycmd

import (
	"fmt"
	"io"
	"strings"

	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// printUndo prints the commands that write back the keys under a prefix as they were at a revision.
func printUndo(stderr io.Writer, connect *clientflags.Flags, prefix string, revision int64) {
	file := fmt.Sprintf("undo-%d.json", revision)
	command := func(args ...string) string {
		words := []string{"kvorum", "subtree"}
		for _, arg := range append(args, connect.Given()...) {
			words = append(words, textutil.ShellWord(arg))
		}
		return strings.Join(words, " ")
	}
	fmt.Fprintf(stderr, "To restore the deleted keys, except those with a lease, run this before "+
		"the next compaction. It overwrites any that were written again since:\n  %s && %s\n",
		command("export", prefix, "--rev", fmt.Sprint(revision), "--file", file),
		command("import", file))
}
