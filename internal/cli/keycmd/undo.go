package keycmd

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/ops/moment"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// maxNamedKeys limits the skipped keys that are printed for each reason.
const maxNamedKeys = 10

type undoCommand struct {
	change      *subtreeChange
	options     subtree.UndoOptions
	to          moment.Flag
	all, prefix bool
}

// NewUndoCommand returns "kvorum undo".
func NewUndoCommand() *cobra.Command {
	c := &undoCommand{}
	cmd := &cobra.Command{
		Use:   "undo [KEY|PREFIX...]",
		Short: "Return keys to an earlier time, or revert revisions",
		Long: `Undo changes on the running cluster. The command shows what it will write, asks for a
confirmation, and then prints the command that undoes the undo.

  --to      returns all selected keys to one moment, and deletes those that were created since
  --revert  takes back only the changes of some revisions, which "kvorum history" lists; PREFIX is
            optional for a single revision

An argument that ends with a letter or a digit is a single key, unless you pass --prefix.

A key is kept as it is if it changes after the difference was read, or after the reverted revisions.
The other keys are still restored, and the exit status is 1. To review in one step and apply in
another, run the command that --dry-run prints.

Keys with a lease, such as locks, belong to its holder and are kept. With --include-leased, they are
deleted, or restored with their lease if that still exists.

An undo is atomic if it fits in one transaction: by default, 128 keys and about 1.4 MiB. A larger
one first saves its plan with the values, and prints the "kvorum subtree resume" command that
finishes it after any interruption or compaction. Quotas, disk space, alarms and permissions are
checked before the first write, also by --dry-run.

The undo of a change that a Kubernetes API server has made is rejected, and the "kubectl kvorum"
command that takes it back is printed. Objects that a client has deleted or overwritten in bulk,
directly in the store, are restored.

An undo requires read and write permission on the keys. Leases, users and roles are not
restored.` + momentHelp,
		Example: `  kvorum undo /shop/ --to 14:03
  kvorum undo /shop/ /pay/ --to 14:03
  kvorum undo /shop/port --to 1h --dry-run
  kvorum undo --revert 1207
  kvorum undo /shop/ --revert 1200-1207`,
		Annotations: cmdutil.Traits(cmdutil.EmptyArguments),
		Args:        cobra.ArbitraryArgs,
		RunE:        c.run,
	}
	c.change = addSubtreeChangeFlags(cmd)
	flags := cmd.Flags()
	flags.Lookup("yes").Usage = confirmationUsage
	flags.Var(&c.to, "to", "return the keys to this `moment`")
	flags.Var(&c.options.Revert, "revert",
		"take back these `revisions`, such as 120 or 120-127,130")
	flags.BoolVar(&c.prefix, "prefix", false, "select all keys that start with an argument")
	flags.BoolVar(&c.all, "all", false, "select all keys instead of a PREFIX")
	flags.BoolVar(&c.options.IncludeLeased, "include-leased", false,
		"also change keys that have or had a lease")
	flags.Int64Var(&c.options.Seen, "seen", 0,
		"keep the keys that have changed after this `revision`, which --dry-run prints")
	return cmd
}

func (c *undoCommand) readArguments(args []string) error {
	c.options.To, c.options.Prefixes, c.options.SelectsKeys = c.to.Moment, args, !c.prefix
	isRevisions := func(arg string) bool { return new(subtree.Revisions).Set(arg) == nil }
	switch {
	case c.to.IsZero() == (len(c.options.Revert) == 0):
		return usage.Errorf("specify either --to with a time, or --revert with revisions; " +
			"\"kvorum history PREFIX --prefix\" lists both")
	case c.all && len(args) > 0:
		return usage.Errorf("--all and PREFIX are mutually exclusive: specify only one of them")
	// An unset variable must not select all keys.
	case slices.Contains(args, ""), len(args) == 0 && !c.all && !c.options.Revert.IsSingle():
		return usage.Errorf("PREFIX is missing or empty: specify a prefix, or pass --all")
	case len(c.options.Revert) > 0 && !c.prefix && slices.ContainsFunc(args, isRevisions):
		return usage.Errorf("separate the revisions of --revert with commas; for keys that start " +
			"with a number, pass --prefix")
	case c.options.Seen < 0:
		return usage.Errorf("invalid --seen %d: must not be negative", c.options.Seen)
	case len(args) == 0:
		c.options.Prefixes = []string{""}
	}
	return nil
}

func (c *undoCommand) run(cmd *cobra.Command, args []string) error {
	if err := c.readArguments(args); err != nil {
		return err
	}
	c.change.reviewedCommand, c.change.moment = c.reviewedCommand, c.to.Moment
	return c.change.run(cmd, func(s subtree.Source) (*subtree.Plan, error) {
		p, err := s.PlanUndo(cmd.Context(), c.options)
		if err != nil {
			return nil, c.explain(err, args)
		}
		// A typo in one argument must not look like a complete undo.
		if len(p.Unmatched) > 0 {
			return nil, fmt.Errorf("no key matches %s, now or at that moment%s",
				terminal.Quote([]byte(p.Unmatched[0])), c.prefixHint(p.Unmatched[:1]))
		}
		return p, nil
	})
}

// explain adds the remedy to an error of the plan.
func (c *undoCommand) explain(err error, args []string) error {
	switch {
	case errors.Is(err, subtree.ErrNoPast):
		return fmt.Errorf("%w: pass --to with such a revision", err)
	case len(args) == 0 && errhint.Same(err, rpctypes.ErrGRPCPermissionDenied):
		return cmdutil.HintedError{Err: err, Hint: ": specify a PREFIX that you may read"}
	case errors.Is(err, subtree.ErrCannotUndo) && len(c.options.Revert) > 0:
		return fmt.Errorf("%w%s", err, c.prefixHint(args))
	}
	return err
}

func (c *undoCommand) prefixHint(args []string) string {
	if c.prefix || !slices.ContainsFunc(args, subtree.NamesKey) {
		return ""
	}
	return "; for the keys under a prefix, end it with its separator, or pass --prefix"
}

// reviewedCommand returns the command that applies a plan and nothing else, also later.
func (c *undoCommand) reviewedCommand(p *subtree.Plan) string {
	o := c.options
	o.To, o.Seen = subtree.Moment{Revision: p.PastRevision}, p.Revision
	return undoCommandLine(&c.change.connect, o)
}

// printSkipped names the keys that an undo leaves as they are.
func printSkipped(out io.Writer, skipped []subtree.Skipped) {
	for _, group := range []struct {
		reason subtree.Reason
		text   string
	}{
		{subtree.ChangedLater, "that changed later"},
		{subtree.HasLease, "with a lease (see --include-leased)"},
		{subtree.LeaseExpired, "whose lease has expired"},
	} {
		var names []string
		for _, k := range skipped {
			if k.Reason == group.reason {
				names = append(names, terminal.Quote([]byte(k.Key)))
			}
		}
		count := len(names)
		if count > maxNamedKeys {
			names = append(names[:maxNamedKeys], "...")
		}
		if count > 0 {
			fmt.Fprintf(out, "Skipping %s %s: %s\n", textutil.Pluralize(count, "key"), group.text,
				strings.Join(names, ", "))
		}
	}
}
