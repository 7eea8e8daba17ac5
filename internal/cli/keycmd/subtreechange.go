package keycmd

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/rogpeppe/go-internal/diff"
	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// maxShownValueBytes is the size above which a dry run prints the size of a new value.
const maxShownValueBytes = 200

// subtreeChange previews or applies the plan of an import, a copy or a rename.
type subtreeChange struct {
	connect             clientflags.Flags
	output              terminal.OutputFlag
	limits              subtree.Limits
	dryRun, atomic, yes bool
	// pruned is the prefix of an import with --prune, and otherwise nil.
	pruned *string
}

// subtreeResult is the output with -o json.
type subtreeResult struct {
	DryRun       bool `json:"dry_run"`
	Atomic       bool `json:"atomic"`
	Transactions int  `json:"transactions"`
	Created      int  `json:"created"`
	Updated      int  `json:"updated"`
	Deleted      int  `json:"deleted"`
	Unchanged    int  `json:"unchanged"`
	Leased       int  `json:"omitted_leased,omitempty"`
	// Revision is that of the last write, or the revision that was read if nothing was written.
	Revision int64              `json:"revision"`
	Changes  []subtreeKeyChange `json:"changes"`
}

type subtreeKeyChange struct {
	Action    subtree.Action `json:"action"`
	Key       *string        `json:"key,omitempty"`
	KeyBase64 *string        `json:"key_base64,omitempty"`
}

func addSubtreeChangeFlags(cmd *cobra.Command) *subtreeChange {
	c := &subtreeChange{}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	flags := cmd.Flags()
	flags.BoolVar(&c.dryRun, "dry-run", false, "show the changes without applying them")
	flags.BoolVar(&c.atomic, "atomic", false, "fail unless all changes fit in one transaction")
	flags.BoolVar(&c.yes, "yes", false,
		"continue after a warning without a confirmation prompt; required without a terminal")
	flags.IntVar(&c.limits.TxnOps, "max-txn-ops", command.DefaultMaxTxnOps,
		"maximum operations per transaction; must not exceed the members' --max-txn-ops")
	flags.IntVar(&c.limits.RequestBytes, "max-request-bytes", command.DefaultMaxRequestBytes,
		"maximum size of a transaction; must not exceed the members' --max-request-bytes")
	return c
}

// run plans and applies a change. If vacated is set, that prefix must be empty afterward.
func (c *subtreeChange) run(
	cmd *cobra.Command, vacated string, makePlan func(subtree.Source) (*subtree.Plan, error),
) error {
	if c.limits.TxnOps < 1 || c.limits.RequestBytes < 1 {
		return usage.Errorf("--max-txn-ops and --max-request-bytes must be positive")
	}
	kv, err := openSubtreeClient(&c.connect, cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	defer kv.conn.Close()
	source, progress := kv.source(cmd.Context()), kv.progress
	source.Limits = c.limits
	plan, err := makePlan(source)
	progress.End()
	if err != nil {
		return explainSubtreeError(err)
	}
	batches, err := source.Batches(cmd.Context(), plan)
	if err == nil && c.dryRun && len(batches) == 1 {
		err = source.CheckQuotas(cmd.Context(), batches)
	}
	if err != nil {
		return explainSubtreeError(err)
	}
	if plan.Leased > 0 {
		hint := ""
		if cmd.Flags().Lookup("keep-leases") != nil {
			hint = "; see --keep-leases"
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "Omitted %s with a lease%s.\n",
			textutil.Pluralize(plan.Leased, "key"), hint)
	}
	if c.atomic && len(batches) > 1 {
		return fmt.Errorf("the change needs %d transactions, so nothing was written; omit "+
			"--atomic, or raise --max-txn-ops and --max-request-bytes on the members and here",
			len(batches))
	}
	if plan.Warning != "" {
		fmt.Fprintf(cmd.ErrOrStderr(), "kvorum: warning: %s\n", plan.Warning)
	}
	if c.dryRun {
		return c.print(cmd.OutOrStdout(), plan, len(batches), vacated != "")
	}
	if plan.NeedsConfirmation {
		warning := "This changes " + textutil.Pluralize(len(plan.Changes), "key") + "."
		if err := cmdutil.Confirm(cmd, c.yes, warning); err != nil {
			return err
		}
	}
	applied, revision, err := subtree.Apply(cmd.Context(), kv.write, batches,
		func(n int) { progress.Show("%d of %d changes applied", n, len(plan.Changes)) })
	progress.End()
	if c.pruned != nil && plan.Count(subtree.Delete) > 0 {
		printUndo(cmd.ErrOrStderr(), &c.connect, *c.pruned, plan.Revision)
	}
	if err != nil {
		atLeast := ""
		if errors.Is(err, client.ErrUnknown) {
			atLeast = "at least "
		}
		return fmt.Errorf("stopped after %s%d of %s (the command is safe to repeat): %w", atLeast,
			applied, textutil.Pluralize(len(plan.Changes), "change"), err)
	}
	plan.Revision = max(plan.Revision, revision)
	if err := c.print(cmd.OutOrStdout(), plan, len(batches), vacated != ""); err != nil ||
		vacated == "" {
		return err
	}
	switch left, err := source.Count(cmd.Context(), vacated); {
	case err != nil:
		return fmt.Errorf("renamed the keys, but failed to check that %q is empty: %w", vacated,
			err)
	case left > 0:
		return fmt.Errorf("another client created %s under %q during the rename; stop that "+
			"client and run the command again", textutil.Pluralize(left, "key"), vacated)
	}
	return nil
}

func (c *subtreeChange) print(out io.Writer, p *subtree.Plan, txns int, rename bool) error {
	r := subtreeResult{
		DryRun: c.dryRun, Atomic: txns <= 1, Transactions: txns, Revision: p.Revision,
		Created: p.Count(subtree.Create), Updated: p.Count(subtree.Update),
		Deleted: p.Count(subtree.Delete), Unchanged: p.Unchanged, Leased: p.Leased,
		Changes: []subtreeKeyChange{},
	}
	if rename {
		r.Deleted += len(p.Changes)
	}
	if c.output.JSON() {
		add := func(action subtree.Action, key []byte) {
			text, encoded := terminal.JSONBytes(key)
			r.Changes = append(r.Changes, subtreeKeyChange{action, text, encoded})
		}
		for _, change := range p.Changes {
			if change.From != nil {
				add(subtree.Delete, change.From.Key)
			}
			add(change.Action, []byte(change.Key))
		}
		return terminal.PrintJSON(out, r)
	}
	atomicity := "in one transaction (atomic)"
	if txns > 1 {
		atomicity = fmt.Sprintf("in %d transactions (not atomic)", txns)
	}
	switch {
	case txns == 0:
		fmt.Fprintf(out, "No changes; %s up to date.\n", textutil.Pluralize(r.Unchanged, "key"))
	case c.dryRun:
		for _, change := range p.Changes {
			printSubtreeChange(out, change)
		}
		fmt.Fprintf(out, "Dry run: %d to create, %d to update, %d to delete, %d unchanged, %s.\n",
			r.Created, r.Updated, r.Deleted, r.Unchanged, atomicity)
	default:
		fmt.Fprintf(out, "%d created, %d updated, %d deleted, %d unchanged, %s.\n",
			r.Created, r.Updated, r.Deleted, r.Unchanged, atomicity)
	}
	return nil
}

func printSubtreeChange(out io.Writer, c subtree.Change) {
	if c.From != nil {
		fmt.Fprintf(out, "- %s\n", terminal.Quote(c.From.Key))
	}
	key := terminal.Quote([]byte(c.Key))
	switch old := c.Old.GetValue(); {
	case c.Action == subtree.Delete:
		fmt.Fprintf(out, "- %s\n", key)
	case c.Action == subtree.Create:
		fmt.Fprintf(out, "+ %s = %s\n", key, summarizeValue(c.Value))
	case subtree.IsText(old) && subtree.IsText(c.Value) && !(isShort(old) && isShort(c.Value)):
		fmt.Fprintf(out, "~ %s\n", key)
		for line := range bytes.Lines(diff.Diff("", old, "", c.Value)) {
			// Skip the file names, which are empty.
			if text := string(line); text != "diff  \n" && text != "--- \n" && text != "+++ \n" {
				fmt.Fprintf(out, "    %s", text)
			}
		}
	default:
		fmt.Fprintf(out, "~ %s = %s (was %s)\n", key, summarizeValue(c.Value), summarizeValue(old))
	}
}

func isShort(value []byte) bool {
	return len(value) <= maxShownValueBytes && !bytes.Contains(value, []byte("\n"))
}

func summarizeValue(value []byte) string {
	if !subtree.IsText(value) || len(value) > maxShownValueBytes {
		return "<" + terminal.Size(int64(len(value))) + ">"
	}
	return strconv.Quote(string(value))
}
