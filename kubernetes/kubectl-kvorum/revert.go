package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/ops/moment"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/kubernetes/internal/history"
	"github.com/kvorum/kvorum/kubernetes/internal/revert"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
)

const revertHelp = `Take back the last apply of some objects, or all their changes since a moment.

The changed fields get their earlier values, unless something has changed them again since. Objects
that were created are deleted, unless that could destroy data. The command shows the differences
first. Running it again does not go further back; --to does.`

type reverter struct {
	undoer
	to                 moment.Flag
	isAll, showSecrets bool
}

func revertCommand(s *session) *cobra.Command {
	r := &reverter{undoer: undoer{selector: selector{session: s}}}
	cmd := &cobra.Command{
		Use:   "revert (-f FILE | TYPE [NAME...] | TYPE/NAME... | --all)",
		Short: "Take back an apply",
		Long:  revertHelp,
		Example: `  kubectl kvorum revert -f shop.yaml
  kubectl kvorum revert deployment web -n shop --dry-run
  kubectl kvorum revert --all -n shop --to 14:03`,
		RunE: func(cmd *cobra.Command, args []string) error { return r.run(cmd.Context(), args) },
	}
	flags := cmd.Flags()
	r.addFlags(flags)
	flags.Var(&r.to, "to", "take back all changes after this `moment` (default: the last apply)")
	flags.BoolVar(&r.isAll, "all", false, "select all objects of the namespace")
	addSecretsFlag(flags, &r.showSecrets)
	return cmd
}

func (r *reverter) run(ctx context.Context, args []string) error {
	if hasObjects := len(args)+len(r.files) > 0; hasObjects == r.isAll {
		return usage.Errorf("specify either objects, --filename or --all")
	}
	selection, err := r.selection(ctx, args)
	if err != nil {
		return err
	}
	cluster, err := r.cluster(ctx)
	if err != nil {
		return err
	}
	past, err := r.reader(ctx)
	if err != nil {
		return err
	}
	if err := cluster.checkSource(ctx, past); err != nil {
		return err
	}
	events, err := r.find(ctx, past, selection)
	if err != nil {
		return err
	}
	items, err := revert.NewPlan(ctx, cluster.Client, events, r.snapshot != "")
	if err != nil {
		return err
	}
	writes, err := r.printPlan(items)
	if err != nil {
		return err
	}
	objects := textutil.Pluralize(writes, "object")
	switch {
	case writes == 0:
		fmt.Fprintln(r.out, "Nothing was changed. An earlier --to goes further back.")
		return r.report(items)
	case r.isDryRun:
		fmt.Fprintf(r.out, "Would revert %s (dry run).\n", objects)
		return r.report(items)
	}
	if !r.isConfirmed {
		_ = r.report(items) // the user sees what is left before confirming
	}
	question := fmt.Sprintf("This changes %s in %s.", objects, cluster.host)
	if err := r.confirm(ctx, question); err != nil {
		return err
	}
	revert.Apply(ctx, cluster.Client, items)
	stop := r.progress.ShowElapsed("Verifying that the objects stay as they are")
	wait.For(ctx, r.verifyFor)
	err = revert.Verify(ctx, cluster.Client, items)
	stop()
	written := slices.DeleteFunc(slices.Clone(items), func(i *revert.Item) bool {
		return !i.IsWritten
	})
	fmt.Fprintf(r.out, "Reverted %s.\n", textutil.Pluralize(len(written), "object"))
	return cmp.Or(err, r.report(items))
}

// find returns the changes to take back, and prints how they were chosen.
func (r *reverter) find(
	ctx context.Context, past *history.Reader, selection history.Selection,
) ([]*history.Event, error) {
	r.progress.Show("Reading the history")
	if !r.to.IsZero() {
		return r.findSince(ctx, past, selection)
	}
	events, warnings, err := revert.LastApply(ctx, past, selection, len(r.files) > 0)
	if err != nil {
		return nil, err
	}
	if r.snapshot != "" {
		return nil, snapshotChoices(ctx, past, events)
	}
	r.warn(warnings...)
	if len(events) == 0 {
		return nil, errors.New("found no change of these objects within a day: check their names " +
			"and namespace with \"kubectl kvorum history\", or specify --to")
	}
	fmt.Fprintf(r.out, "Taking back the last change, %s.\n", describeApply(events))
	return events, nil
}

func describeApply(events []*history.Event) string {
	manager, at := "", ""
	for _, e := range events {
		manager = cmp.Or(manager, e.Manager)
		if !e.Time.IsZero() {
			at = " at " + e.Time.Local().Format(time.RFC3339)
		}
	}
	return fmt.Sprintf("by %s%s (revisions %d to %d)", cmp.Or(manager, "an unknown manager"), at,
		events[0].Revision, events[len(events)-1].Revision)
}

// snapshotChoices returns the error for a snapshot without --to. Only the user knows whether it was
// saved before or after the bad apply.
func snapshotChoices(ctx context.Context, past *history.Reader, apply []*history.Event) error {
	latest, err := past.Source.Revision(ctx, moment.Moment{})
	if err != nil {
		return err
	}
	choices := fmt.Sprintf("\nIf it was saved before the mistake, specify --to=%d.", latest)
	if len(apply) > 0 {
		choices += fmt.Sprintf("\nIf the mistake is its last change, %s, specify --to=%d.",
			describeApply(apply), apply[0].Revision-1)
	}
	return usage.Errorf("a snapshot requires --to.%s", choices)
}

func (r *reverter) findSince(
	ctx context.Context, past *history.Reader, selection history.Selection,
) ([]*history.Event, error) {
	revision, err := past.Source.Revision(ctx, r.to.Moment)
	if err != nil {
		return nil, err
	}
	r.progress.End()
	fmt.Fprintf(r.out, "Returning to %s.\n", r.to.Describe(revision))
	if err := revert.CheckMoment(ctx, past, selection, revision); err != nil {
		return nil, err
	}
	if err := r.checkRevision(ctx, past, selection, r.to.Moment); err != nil {
		return nil, err
	}
	var events []*history.Event
	var gaps []string
	if r.snapshot != "" {
		fmt.Fprintln(r.out, "Objects that are newer than that are kept, unless you name them.")
		events, err = revert.AsOf(ctx, past, selection, revision)
	} else {
		events, gaps, err = revert.Since(ctx, past, selection, revision)
	}
	if err == nil && len(gaps) > 0 {
		err = fmt.Errorf("%s: specify a later moment, or a --snapshot", strings.Join(gaps, "; "))
	}
	if err != nil || len(events) > 0 {
		return events, err
	}
	// A misspelled name must not look like an object without changes.
	values, err := past.Values(ctx, revision, selection)
	if err == nil && len(values) == 0 {
		err = errors.New("found no such object: check the name and the namespace")
	}
	return nil, err
}

func (r *reverter) printPlan(items []*revert.Item) (writes int, _ error) {
	actions := []revert.Action{revert.Update, revert.Delete, revert.Unchanged, revert.Skipped}
	printByKind(&r.undoer, actions, func(yield func(stored.Ref, revert.Action) bool) {
		for _, item := range items {
			yield(item.Ref, item.Action)
		}
	})
	for _, item := range items {
		switch item.Action {
		case revert.Delete:
			fmt.Fprintf(r.out, "Delete: %v\n", item.Ref)
		case revert.Update:
			_, err := printDiff(r.out, item.Ref, [2]string{"now", "reverted"},
				[2]map[string]any{item.Live.Object, item.Desired.Object}, r.showSecrets)
			if err != nil {
				return 0, err
			}
		default:
			continue
		}
		writes++
	}
	return writes, nil
}

// report prints what is not taken back, and returns an error if there is any.
func (r *reverter) report(items []*revert.Item) error {
	count := 0
	for _, item := range items {
		if item.Err != nil {
			fmt.Fprintf(r.out, "Not reverted: %v: %v\n", item.Ref, item.Err)
			count++
		}
	}
	if count == 0 {
		return nil
	}
	return fmt.Errorf("%s cannot be reverted in full; the reasons are above",
		textutil.Pluralize(count, "object"))
}
