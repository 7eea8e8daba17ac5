package keycmd

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// apply saves and writes a change, and prints the undo of what it has written, also after a
// failure. It moves the keys that it leaves out to p.Skipped.
func (c *subtreeChange) apply(cmd *cobra.Command, p *preparedChange) error {
	if err := c.saveBeforeWriting(cmd, p); err != nil {
		return err
	}
	total := len(p.Changes)
	a := subtree.Applier{
		Source: p.source, Execute: p.kv.write, SkipConflicts: c.isReviewed() && !c.atomic,
		Progress: func(n int) { p.kv.progress.Show("%d of %d changes applied", n, total) },
	}
	if c.saved != nil {
		a.Saved = c.saved.SavedPlan
	}
	err := a.Apply(cmd.Context(), p.Plan, p.schedule)
	p.kv.progress.End()
	p.Drop(a.Dropped)
	printSkipped(cmd.ErrOrStderr(), a.Skipped)
	isUnknown := a.WriteFailed && errors.Is(err, client.ErrUnknown)
	w := writes{
		prefixes: p.Prefixes, selectsKeys: p.SelectsKeys, revisions: a.Revisions,
		before: p.Revision, hasLeases: slices.ContainsFunc(p.Changes, subtree.Change.HasLease),
		failed: err != nil, unknown: isUnknown, hasOneKeyEach: a.Applied == a.Transactions,
	}
	if c.isResumed { // the printed undo covers the earlier runs too
		w.revisions, w.hasLeases = c.saved.Revisions, c.saved.HasLeases
		// The last transaction of an earlier run can also arrive after this one has begun.
		w.unknown = isUnknown || c.saved.Unrecorded || len(a.Unneeded) > 0
	}
	mayBeCompacted := c.isResumed || p.schedule.Compacts
	// Without the history, the plan has the only copy of the values that it has not restored.
	hasSkipped := countChangedLater(a.Skipped) > 0 ||
		(c.isResumed && !c.overwrite && countChangedLater(p.Skipped) > 0)
	p.keepsSkipped = c.saved != nil && c.needsHistory() && mayBeCompacted && hasSkipped
	if err == nil && !p.keepsSkipped {
		c.removePlan(cmd)
	}
	if err == nil && mayBeCompacted && a.Applied > 0 {
		w.isCompacted = p.source.IsCompacted(cmd.Context(), p.Changes[0].Key, w.before)
	}
	// If nothing was left to do, another command may have finished the change. An undo would then
	// take back that command, and all others since.
	if err != nil || !c.isResumed || a.Applied > 0 {
		p.revert = printUndo(cmd, &c.connect, p.source, w)
	}
	if err == nil {
		if n := len(w.revisions); n > 0 {
			p.Revision = w.revisions[n-1].Last
		}
		return nil
	}
	atLeast := ""
	if isUnknown {
		atLeast = "at least "
	}
	err = fmt.Errorf("stopped after %s%d of %s: %w", atLeast, a.Applied,
		textutil.Pluralize(total, "change"), err)
	return c.keepPlan(cmd, p, a.Applied > 0 || isUnknown || c.isResumed, err)
}

// saveBeforeWriting saves a plan that could be left half done, or whose write destroys its source.
// It prints the command that finishes the plan now, because a process that is killed cannot.
func (c *subtreeChange) saveBeforeWriting(cmd *cobra.Command, p *preparedChange) error {
	isAtRisk := p.schedule.Transactions > 1 || (c.needsHistory() && p.schedule.Compacts)
	if c.isResumed || !isAtRisk {
		return nil
	}
	switch err := c.save(p); {
	case err == nil:
		fmt.Fprintf(cmd.ErrOrStderr(), "If this %s is interrupted, finish it with:\n  %s\n",
			c.operation, c.resumeCommand(true))
	case c.needsHistory() || c.planDir != "":
		return fmt.Errorf("nothing was written: %w: pass a writable --plan-dir", err)
	default: // the file or the source keys still have the values
		progname.Fprintf(cmd.ErrOrStderr(), "kvorum: warning: %v; if this %s is interrupted, "+
			"repeat the command\n", err, c.operation)
	}
	return nil
}

func (c *subtreeChange) save(p *preparedChange) (err error) {
	header := subtree.PlanHeader{
		Operation: c.operation, ClusterID: p.clusterID, Revision: p.Revision,
		SelectsKeys: p.SelectsKeys, Vacated: []byte(c.vacated), Limits: c.limits,
		Flags: c.connect.Given(),
	}
	for _, prefix := range p.Prefixes {
		header.Prefixes = append(header.Prefixes, []byte(prefix))
	}
	c.saved, err = savePlan(c.planDir, header, p.Plan)
	return err
}

// keepPlan prints how to finish a change that has failed with cause, and returns its error.
func (c *subtreeChange) keepPlan(
	cmd *cobra.Command, p *preparedChange, hasBegun bool, cause error,
) error {
	// With a conflict, an atomic plan can never be applied. If it has been saved, however, its
	// write may have compacted the values away, so the other keys must remain restorable.
	isImpossible := c.atomic && errors.Is(cause, subtree.ErrConflict)
	if isImpossible && c.saved != nil {
		c.atomic, isImpossible = false, false
	}
	isNeeded := hasBegun || (c.needsHistory() && !isImpossible)
	if !isNeeded {
		c.removePlan(cmd)
		return cause
	}
	if c.saved == nil && c.needsHistory() {
		if err := c.save(p); err != nil {
			// The usual hint for a full database advises a compaction.
			return cmdutil.HintedError{Err: cause, Hint: fmt.Sprintf("; %v, so do not compact "+
				"the history before you have run: %s", err, c.reviewedCommand(p.Plan))}
		}
	}
	if c.saved == nil {
		return fmt.Errorf("the command is safe to repeat: %w", cause)
	}
	_ = c.saved.file.Close() // only the progress is unsynced, and the plan works without it
	fmt.Fprintf(cmd.ErrOrStderr(), "To finish this %s, even after a compaction, run:\n  %s\n",
		c.operation, c.resumeCommand(true))
	return cause
}

func (c *subtreeChange) removePlan(cmd *cobra.Command) {
	if c.saved == nil {
		return
	}
	if err := c.saved.remove(); err != nil {
		progname.Fprintf(cmd.ErrOrStderr(), "kvorum: warning: delete the plan, which holds values "+
			"and is no longer needed: %v\n", err)
	}
}

// resumeCommand returns the command that finishes the saved plan.
func (c *subtreeChange) resumeCommand(isConfirmed bool) string {
	flags := c.connect.Given()
	if c.atomic {
		flags = append(flags, "--atomic")
	}
	if isConfirmed {
		flags = append(flags, "--yes")
	}
	return resumeCommand(c.saved.file.Name(), flags...)
}
