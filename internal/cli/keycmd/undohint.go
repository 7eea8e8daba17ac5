package keycmd

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// writes describes what a command has written.
type writes struct {
	prefixes []string
	// selectsKeys is as in subtree.UndoOptions.
	selectsKeys bool
	revisions   subtree.Revisions
	// before is a revision that precedes all of them.
	before    int64
	hasLeases bool
	// hasOneKeyEach is set if no revision has changed several keys.
	hasOneKeyEach bool
	// failed is set if the command has failed, and unknown if it may have written more.
	failed, unknown bool
	// isCompacted is set if the cluster no longer has the revision before.
	isCompacted bool
}

// printUndo prints the command that takes writes back, and returns the revisions that it reverts.
func printUndo(
	cmd *cobra.Command, connect *clientflags.Flags, source subtree.Source, w writes,
) subtree.Revisions {
	if len(w.revisions) == 0 && !w.unknown {
		return nil
	}
	ctx, out := cmd.Context(), cmd.ErrOrStderr()
	o := subtree.UndoOptions{Revert: w.revisions, IncludeLeased: w.hasLeases}
	// A key that printablePrefix has shortened is selected as a prefix.
	o.SelectsKeys = w.selectsKeys &&
		!slices.ContainsFunc(w.prefixes, func(p string) bool { return printablePrefix(p) != p })
	for _, prefix := range w.prefixes {
		o.Prefixes = append(o.Prefixes, printablePrefix(prefix))
	}
	// After a failure, the cluster may be unreachable, so nothing more is requested.
	canRevert := !w.unknown && (w.failed || source.CanRevert(ctx, o.Prefixes[0], w.before))
	if canRevert && !w.failed {
		o.Revert = source.Shorten(ctx, o.Prefixes, o.Revert)
	}
	// The history cannot tell such changes of Kubernetes objects from those of an API server.
	if canRevert && !w.failed && w.hasOneKeyEach {
		source.Progress = nil
		if _, err := source.PlanUndo(ctx, o); printKubernetesAdvice(out, connect, err) {
			return nil
		}
	}
	if w.isCompacted {
		fmt.Fprintln(out, "The history before this change has been compacted, so an undo may need "+
			"an archive.")
	}
	if canRevert {
		fmt.Fprintf(out, "To undo this, run:\n  %s\n", undoCommandLine(connect, o))
		return o.Revert
	}
	fmt.Fprintln(out, "To undo this, and every later change under the prefix, run:")
	for _, prefix := range o.Prefixes {
		fmt.Fprintf(out, "  %s\n", undoCommandLine(connect, subtree.UndoOptions{
			Prefixes: []string{prefix}, To: subtree.Moment{Revision: w.before},
			SelectsKeys: o.SelectsKeys,
		}))
	}
	return nil
}

// printablePrefix cuts a prefix before the first byte that cannot be pasted into a shell.
func printablePrefix(prefix string) string {
	isHidden := func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) }
	if i := strings.IndexFunc(prefix, isHidden); i >= 0 {
		return prefix[:i]
	}
	return prefix
}

func undoCommandLine(connect *clientflags.Flags, o subtree.UndoOptions) string {
	var flags []string
	if len(o.Revert) > 0 {
		flags = append(flags, "--revert", o.Revert.String())
	} else {
		flags = append(flags, "--to", fmt.Sprint(o.To.Revision))
	}
	if !o.SelectsKeys && slices.ContainsFunc(o.Prefixes, subtree.NamesKey) {
		flags = append(flags, "--prefix")
	}
	if o.IncludeLeased {
		flags = append(flags, "--include-leased")
	}
	if o.Seen != 0 {
		flags = append(flags, "--seen", fmt.Sprint(o.Seen), "--yes")
	}
	flags = append(flags, connect.Given()...)
	words := slices.Concat(o.Prefixes, flags)
	switch {
	case slices.Contains(o.Prefixes, ""):
		words = slices.Concat([]string{"--all"}, flags)
	case slices.ContainsFunc(o.Prefixes, func(p string) bool { return p[0] == '-' }):
		words = slices.Concat(flags, []string{"--"}, o.Prefixes)
	}
	for i := range words {
		words[i] = textutil.ShellWord(words[i])
	}
	return progname.Adapt("kvorum undo ") + strings.Join(words, " ")
}
