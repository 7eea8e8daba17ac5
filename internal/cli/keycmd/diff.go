package keycmd

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/moment"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

type diffCommand struct {
	connect  clientflags.Flags
	output   terminal.OutputFlag
	from, to moment.Flag
	file     string
	format   subtreeFileFlags
}

// diffResult is the output of diff -o json. A revision is missing for a file.
type diffResult struct {
	FromRevision int64           `json:"from_revision"`
	ToRevision   int64           `json:"to_revision,omitempty"`
	Changes      []diffKeyChange `json:"changes"`
}

type diffKeyChange struct {
	subtreeKeyChange
	Old       *string `json:"old,omitempty"`
	OldBase64 *string `json:"old_base64,omitempty"`
	New       *string `json:"new,omitempty"`
	NewBase64 *string `json:"new_base64,omitempty"`
}

// NewDiffCommand returns "kvorum diff".
func NewDiffCommand() *cobra.Command {
	c := &diffCommand{}
	cmd := &cobra.Command{
		Use:   "diff [PREFIX]",
		Short: "Compare a prefix with an earlier time, or with a file",
		Long: `Show how the keys under PREFIX have changed between two moments, or how a file
differs from them. A line starts with + for a new key, - for a deleted one, and ~ for another value.

The file has any format of "kvorum subtree import", and the result is what an import with --prune
would change. PREFIX defaults to the one in the file.

As with diff(1), the exit status is 1 for differences, and higher for an error.` + momentHelp,
		Example: `  kvorum diff /shop/ --from 1h
  kvorum diff /shop/ --from 14:00 --to 14:05
  kvorum diff /shop/ --file shop.yaml`,
		Annotations: cmdutil.Traits(cmdutil.EmptyArguments),
		Args:        cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			differs, err := c.run(cmd, args)
			if err == nil && differs {
				return cmdutil.ReportedError{}
			}
			return cmdutil.ReserveFailure(err)
		},
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	flags := cmd.Flags()
	flags.Var(&c.from, "from", "the earlier `moment`")
	flags.Var(&c.to, "to", "the later `moment` (default: now)")
	flags.StringVar(&c.file, "file", "", "compare with this `file`, or with standard input for -")
	c.format.add(flags, "format", "", "by the file's name and content")
	return cmd
}

func (c *diffCommand) run(cmd *cobra.Command, args []string) (differs bool, _ error) {
	compare, err := c.comparison(cmd, args)
	if err != nil {
		return false, err
	}
	kv, err := openSubtreeClient(&c.connect, cmd.ErrOrStderr())
	if err != nil {
		return false, err
	}
	defer kv.conn.Close()
	source := kv.source(cmd.Context())
	source.Limits = subtree.Limits{
		TxnOps: keyspace.DefaultMaxTxnOps, RequestBytes: keyspace.DefaultMaxRequestBytes,
	}
	p, err := compare(source)
	kv.progress.End()
	if errors.Is(err, subtree.ErrNoPrefix) { // its remedy is the flag of an import
		return false, usage.Errorf("the file names no prefix; specify one, as in kvorum diff " +
			"/app/ --file FILE")
	}
	if err != nil {
		return false, explainSubtreeError(err)
	}
	return len(p.Changes) > 0, c.print(cmd, p)
}

// comparison checks the arguments and reads the file. Its result reads the cluster.
func (c *diffCommand) comparison(
	cmd *cobra.Command, args []string,
) (func(subtree.Source) (*subtree.Plan, error), error) {
	switch {
	case c.from.IsZero() == (c.file == ""):
		return nil, usage.Errorf("specify either --from with a time, or --file")
	case c.file != "" && !c.to.IsZero():
		return nil, usage.Errorf("--to and --file are mutually exclusive: a file is compared " +
			"with the current keys")
	case c.file == "" && len(args) == 0:
		return nil, usage.Errorf("PREFIX is missing: specify a prefix, or \"\" for all keys")
	case c.file == "":
		return func(s subtree.Source) (*subtree.Plan, error) {
			return s.Diff(cmd.Context(), args[0], c.from.Moment, c.to.Moment)
		}, checkOrder("--from", c.from, "--to", c.to)
	}
	input := subtreeInput{file: c.format}
	file, err := input.read(cmd, c.file, 0)
	if err == nil && len(args) > 0 {
		err = explainSubtreeError(file.SetPrefix(args[0]))
	}
	return func(s subtree.Source) (*subtree.Plan, error) {
		// Without a prefix, the file does not say which other keys should not exist.
		return s.PlanImport(cmd.Context(), file, file.Prefix != "")
	}, err
}

func (c *diffCommand) print(cmd *cobra.Command, p *subtree.Plan) error {
	r := diffResult{
		FromRevision: p.PastRevision, ToRevision: p.Revision, Changes: []diffKeyChange{},
	}
	sides := c.from.Moment.Describe(p.PastRevision) + " to " +
		c.to.Moment.Describe(p.Revision)
	if c.file != "" {
		r.FromRevision, r.ToRevision = p.Revision, 0
		sides = fmt.Sprintf("revision %d to the file", p.Revision)
	}
	if !c.output.JSON() {
		err := printSubtreeChanges(cmd.OutOrStdout(), p.Changes)
		fmt.Fprintf(cmd.ErrOrStderr(), "From %s: %d new, %d changed, %d deleted, %d unchanged.\n",
			sides, p.Count(subtree.Create), p.Count(subtree.Update), p.Count(subtree.Delete),
			p.Unchanged)
		return err
	}
	for _, change := range p.Changes {
		row := diffKeyChange{subtreeKeyChange: keyChangeOf(change.Action, []byte(change.Key))}
		if change.Old != nil {
			row.Old, row.OldBase64 = terminal.JSONBytes(change.Old.Value)
		}
		if change.Action != subtree.Delete {
			row.New, row.NewBase64 = terminal.JSONBytes(change.Value)
		}
		r.Changes = append(r.Changes, row)
	}
	return terminal.PrintJSON(cmd.OutOrStdout(), r)
}
