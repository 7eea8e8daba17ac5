package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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
		fmt.Fprintln(r.out, "There is nothing to change. To go further back, specify --to.")
		return r.report(items)
	case r.isDryRun:
		fmt.Fprintf(r.out, "Would revert %s (dry run).\n", objects)
		return r.report(items)
	}
	_ = r.report(items) // the user sees what is left before confirming; the result comes later
	question := fmt.Sprintf("This changes %s in %s.", objects, cluster.host)
	if err := r.confirm(ctx, question); err != nil {
		return err
	}
	revert.Apply(ctx, cluster.Client, items)
	stop := r.progress.ShowElapsed("Verifying that the objects stay as they are")
	wait.For(ctx, r.verifyFor)
	err = revert.Verify(ctx, cluster.Client, items)
	stop()
	if err := cmp.Or(err, r.report(items)); err != nil {
		return err
	}
	fmt.Fprintf(r.out, "Reverted %s.\n", objects)
	return nil
}

// find returns the changes to take back, and prints how they were chosen.
func (r *reverter) find(
	ctx context.Context, past *history.Reader, selection history.Selection,
) ([]*history.Event, error) {
	r.progress.Show("Reading the history")
	revision, err := past.Source.Revision(ctx, r.to.Moment)
	switch {
	case err != nil:
		return nil, err
	case r.snapshot != "" && r.to.IsZero():
		return nil, usage.Errorf("the last apply in a snapshot may be a good one: specify --to=%d "+
			"for the state of the snapshot, or an earlier revision from \"kubectl kvorum history\"",
			revision)
	case r.snapshot != "":
		r.progress.End()
		fmt.Fprintf(r.out, "Returning the objects to revision %d. Newer objects are kept unless "+
			"you name them.\n", revision)
		return revert.AsOf(ctx, past, selection, revision)
	case !r.to.IsZero():
		events, gaps, err := revert.Since(ctx, past, selection, revision)
		if err == nil && len(gaps) > 0 {
			err = fmt.Errorf("%s: specify a later moment, or a --snapshot",
				strings.Join(gaps, "; "))
		}
		r.progress.End()
		if err == nil {
			fmt.Fprintf(r.out, "Taking back the changes after revision %d.\n", revision)
		}
		return events, err
	}
	events, gaps, err := revert.LastApply(ctx, past, selection, len(r.files) > 0)
	if err != nil {
		return nil, err
	}
	r.warn(gaps...)
	if len(events) == 0 {
		return nil, errors.New("found no change of these objects within a day: check their names " +
			"and namespace with \"kubectl kvorum history\", or specify --to")
	}
	first, last := events[0], events[len(events)-1]
	at := ""
	if !last.Time.IsZero() {
		at = " at " + last.Time.Local().Format(time.RFC3339)
	}
	fmt.Fprintf(r.out, "Taking back the last change, by %s%s (revisions %d to %d).\n",
		cmp.Or(last.Manager, first.Manager, "an unknown manager"), at, first.Revision,
		last.Revision)
	return events, nil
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
