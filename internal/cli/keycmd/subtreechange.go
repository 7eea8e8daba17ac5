package keycmd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

const (
	confirmationUsage = "apply without a confirmation prompt; required without a terminal"
	compactsWarning   = "kvorum: warning: the cluster will compact its history to make room for " +
		"this change. Without an archive, neither this change nor earlier ones can then be " +
		`undone. To keep a copy of the history, first run "kvorum snapshot save".`
)

// subtreeChange previews or applies the plan of an import, a copy, a rename or an undo.
type subtreeChange struct {
	connect             clientflags.Flags
	output              terminal.OutputFlag
	limits              subtree.Limits
	planDir             string
	dryRun, atomic, yes bool
	overwrite           bool // only for a saved plan

	// operation is the name of the command that made the plan.
	operation string
	// vacated, if set, is the prefix that must be empty afterward.
	vacated string
	// moment is the one to which an undo returns.
	moment subtree.Moment
	// reviewedCommand, if set, returns the command that applies exactly a plan.
	reviewedCommand func(*subtree.Plan) string
	// saved is nil until the plan has been saved. isResumed is set if an earlier run saved it.
	saved     *planFile
	isResumed bool
}

// preparedChange is a plan and its connection.
type preparedChange struct {
	*subtree.Plan
	kv        subtreeClient
	source    subtree.Source
	schedule  subtree.Schedule
	clusterID uint64
	// revert holds the revisions whose revert takes back what apply has written.
	revert subtree.Revisions
	// keepsSkipped is set if apply has kept the saved plan for the values of the skipped keys.
	keepsSkipped bool
}

func addSubtreeChangeFlags(cmd *cobra.Command) *subtreeChange {
	c := addSubtreeApplyFlags(cmd)
	c.operation = cmd.Name()
	cmd.Flags().StringVar(&c.planDir, "plan-dir", "", "`directory` that holds the plan until it "+
		"is finished (default: ~/.local/state/kvorum/plans, or else a temporary one)")
	flagcheck.MarkPath(cmd.Flags(), "plan-dir")
	return c
}

// addSubtreeApplyFlags adds the flags that also apply to a saved plan.
func addSubtreeApplyFlags(cmd *cobra.Command) *subtreeChange {
	c := &subtreeChange{}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	flags := cmd.Flags()
	flags.BoolVar(&c.dryRun, "dry-run", false, "show and check the changes without applying them")
	flags.BoolVar(&c.atomic, "atomic", false, "fail unless all changes fit in one transaction")
	flags.BoolVar(&c.yes, "yes", false,
		"continue after a warning without a confirmation prompt; required without a terminal")
	flags.IntVar(&c.limits.TxnOps, "max-txn-ops", keyspace.DefaultMaxTxnOps,
		"maximum operations per transaction; must not exceed the members' --max-txn-ops")
	flags.IntVar(&c.limits.RequestBytes, "max-request-bytes", keyspace.DefaultMaxRequestBytes,
		"maximum size of a transaction; must not exceed the members' --max-request-bytes")
	return c
}

// needsHistory reports whether the history may be the only other copy of the planned values.
func (c *subtreeChange) needsHistory() bool { return c.operation == "undo" }

// isReviewed reports whether the user confirms the difference itself. Such a change continues
// without the keys that have changed since, because repeating it would not be the same change.
func (c *subtreeChange) isReviewed() bool { return c.needsHistory() || c.isResumed }

// run plans, checks, confirms, saves and applies a change.
func (c *subtreeChange) run(
	cmd *cobra.Command, makePlan func(subtree.Source) (*subtree.Plan, error),
) error {
	if c.limits.TxnOps < 1 || c.limits.RequestBytes < 1 {
		return usage.Errorf("--max-txn-ops and --max-request-bytes must be positive")
	}
	kv, err := openSubtreeClient(&c.connect, cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	defer kv.conn.Close()
	if !c.isResumed {
		printUnfinishedPlans(cmd.ErrOrStderr(), cmp.Or(c.planDir, userPlanDir()), c.connect.Given())
	}
	p := &preparedChange{kv: kv, source: kv.source(cmd.Context())}
	p.source.Limits = c.limits
	p.Plan, err = makePlan(p.source)
	kv.progress.End()
	if err != nil {
		printKubernetesAdvice(cmd.ErrOrStderr(), &c.connect, err)
		return explainSubtreeError(err)
	}
	if p.PastRevision != 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "Returning from revision %d to %s.\n", p.Revision,
			c.moment.Describe(p.PastRevision))
	}
	if err := c.check(cmd, p); err != nil {
		return c.reject(cmd, p, err)
	}
	if c.dryRun {
		return c.printDryRun(cmd, p)
	}
	if err := c.confirm(cmd, p); err != nil {
		return err
	}
	if err := c.apply(cmd, p); err != nil {
		return err
	}
	if err := c.print(cmd.OutOrStdout(), p); err != nil {
		return err
	}
	return c.checkResult(cmd, p)
}

// check returns the reason why a plan cannot be applied, and prints its warnings.
func (c *subtreeChange) check(cmd *cobra.Command, p *preparedChange) (err error) {
	ctx, stderr := cmd.Context(), cmd.ErrOrStderr()
	checker := p.source
	checker.Progress = func(done, _ int64) {
		p.kv.progress.Show("%d of %d changes checked", done, len(p.Changes))
	}
	check := checker.Check
	if c.isResumed {
		check = checker.CheckRest
	} else if len(p.Changes) > 0 {
		// After a failure, the cluster may be unreachable when the plan is saved.
		header, err := p.source.Header(ctx, p.Changes[0].Key)
		if err != nil {
			return err
		}
		p.clusterID = header.GetClusterId()
	}
	p.schedule, err = check(ctx, p.Plan)
	p.kv.progress.End()
	switch {
	case err != nil && !errors.Is(err, subtree.ErrNoRoom):
		return err
	case c.atomic && p.schedule.Transactions > 1:
		return fmt.Errorf("the change needs %d transactions, so nothing was written; omit "+
			"--atomic, or raise --max-txn-ops and --max-request-bytes on the members and here",
			p.schedule.Transactions)
	case c.atomic && countChangedLater(p.Skipped) > 0:
		printSkipped(stderr, p.Skipped)
		return errors.New("some keys changed later, so nothing was written; omit --atomic to " +
			"write the others")
	case err != nil:
		return err
	}
	if p.Leased > 0 {
		hint := ""
		if cmd.Flags().Lookup("keep-leases") != nil {
			hint = "; see --keep-leases"
		}
		fmt.Fprintf(stderr, "Omitted %s with a lease%s.\n", textutil.Pluralize(p.Leased, "key"),
			hint)
	}
	if p.Warning != "" {
		progname.Fprintf(stderr, "kvorum: warning: %s\n", p.Warning)
	}
	if p.schedule.Compacts {
		// An undo has its own prompt, which follows.
		isConfirmed := c.yes || c.dryRun || c.isReviewed()
		if err := warnOfNoUndo(cmd, isConfirmed, compactsWarning); err != nil {
			return err
		}
	}
	if p.schedule.Unchecked && c.dryRun {
		fmt.Fprintln(stderr, progname.Adapt("kvorum: warning: the member runs etcd, or Kvorum "+
			"0.8.0 or older, so this dry run has checked neither quotas nor permissions"))
	}
	return nil
}

// reject returns the error for a plan that has failed its check.
func (c *subtreeChange) reject(cmd *cobra.Command, p *preparedChange, cause error) error {
	if c.dryRun && !c.output.JSON() { // a user who may only read can still review the changes
		if err := printSubtreeChanges(cmd.OutOrStdout(), p.Changes); err != nil {
			return err
		}
	}
	if !errors.Is(cause, subtree.ErrNoRoom) || !c.needsHistory() || c.isResumed {
		return cause
	}
	// The usual way to make room would destroy the values, and autopilot or Kubernetes may compact
	// them while the operator raises a quota.
	const keepHistory = "do not compact the history yet, because it holds the values to restore"
	if c.dryRun {
		return fmt.Errorf("%w; %s: run the undo without --dry-run, which saves them", cause,
			keepHistory)
	}
	if err := c.save(p); err != nil {
		return fmt.Errorf("%w; %s: %w, so pass a writable --plan-dir", cause, keepHistory, err)
	}
	_ = c.saved.file.Close() // it has been synced
	fmt.Fprintf(cmd.ErrOrStderr(), "Saved the plan with its values, so this undo no longer needs "+
		"the history.\nTo apply it after raising the limit or compacting, run:\n  %s\n",
		c.resumeCommand(c.yes))
	return cause
}

func (c *subtreeChange) printDryRun(cmd *cobra.Command, p *preparedChange) error {
	if err := c.print(cmd.OutOrStdout(), p); err != nil {
		return err
	}
	printSkipped(cmd.ErrOrStderr(), p.Skipped)
	c.printReviewedCommand(cmd, p)
	return nil
}

func (c *subtreeChange) printReviewedCommand(cmd *cobra.Command, p *preparedChange) {
	if c.reviewedCommand != nil && len(p.Changes) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "To apply exactly these changes, run:\n  %s\n",
			c.reviewedCommand(p.Plan))
	}
}

// confirm prompts for a plan that has a warning, or for the difference of a reviewed one.
func (c *subtreeChange) confirm(cmd *cobra.Command, p *preparedChange) error {
	if !c.isReviewed() {
		return cmdutil.Confirm(cmd, c.yes || !p.NeedsConfirmation,
			"This changes "+textutil.Pluralize(len(p.Changes), "key")+".")
	}
	out := cmd.OutOrStdout()
	if c.output.JSON() {
		out = cmd.ErrOrStderr()
	}
	if !c.output.JSON() || !c.yes {
		if err := printSubtreeChanges(out, p.Changes); err != nil {
			return err
		}
	}
	printSkipped(cmd.ErrOrStderr(), p.Skipped)
	if len(p.Changes) == 0 {
		return nil
	}
	r := c.resultOf(p)
	err := cmdutil.Confirm(cmd, c.yes, fmt.Sprintf("This creates %d, updates %d and deletes %d "+
		"of the keys at %s.", r.Created, r.Updated, r.Deleted, strings.Join(c.connect.List(), ",")))
	if usage.Is(err) { // there is no terminal
		c.printReviewedCommand(cmd, p)
	}
	return err
}

// checkResult returns an error if other clients have kept the change from being complete.
func (c *subtreeChange) checkResult(cmd *cobra.Command, p *preparedChange) error {
	if changed := countChangedLater(p.Skipped); changed > 0 {
		remedy := progname.Adapt(`review with "kvorum history KEY"`)
		switch {
		case p.keepsSkipped:
			remedy += "; the plan still has the values, so delete it, or overwrite with: " +
				c.resumeCommand(false) + " --overwrite"
		case c.needsHistory():
			remedy += progname.Adapt(`, and overwrite with "kvorum undo KEY --to MOMENT"`)
		}
		return fmt.Errorf("the %s is incomplete, because %s changed later: %s", c.operation,
			textutil.Pluralize(changed, "key"), remedy)
	}
	if c.vacated == "" {
		return nil
	}
	switch left, err := p.source.Count(cmd.Context(), c.vacated); {
	case err != nil:
		return fmt.Errorf("renamed the keys, but failed to check that %q is empty: %w", c.vacated,
			err)
	case left > 0:
		return fmt.Errorf("another client created %s under %q during the rename; stop that "+
			"client and run the rename again", textutil.Pluralize(left, "key"), c.vacated)
	}
	return nil
}

func countChangedLater(skipped []subtree.Skipped) int {
	isOther := func(k subtree.Skipped) bool { return k.Reason != subtree.ChangedLater }
	return len(slices.DeleteFunc(slices.Clone(skipped), isOther))
}
