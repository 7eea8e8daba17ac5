package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/types"

	"github.com/kvorum/kvorum/internal/ops/moment"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/kubernetes/internal/history"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
	"github.com/kvorum/kvorum/kubernetes/internal/undelete"
)

const undeleteHelp = `Bring back a deleted object with its dependents, a namespace with its contents, or a CRD with its
objects. The objects return as they were just before the deletion began, with new UIDs.

The command shows its plan first, never overwrites an object that exists, and verifies that the
objects stay. If it is interrupted or skips something, run it again: it continues, even if the
history has been compacted meanwhile.`

type undeleter struct {
	undoer
	at      moment.Flag
	timeout time.Duration
	isList  bool

	cluster *cluster
	saved   undelete.SavedFile
}

func undeleteCommand(s *session) *cobra.Command {
	u := &undeleter{undoer: undoer{selector: selector{session: s}}}
	cmd := &cobra.Command{
		Use:   "undelete (TYPE NAME... | TYPE/NAME... | -f FILE)",
		Short: "Bring back a deleted object, namespace or CRD",
		Long:  undeleteHelp,
		Example: `  kubectl kvorum undelete namespace shop
  kubectl kvorum undelete crd widgets.example.com --dry-run
  kubectl kvorum undelete deployment web -n shop --snapshot backup.db

  # Bring back whatever an existing namespace has lost since 14:03
  kubectl kvorum undelete namespace shop --at 14:03`,
		RunE: func(cmd *cobra.Command, args []string) error { return u.run(cmd.Context(), args) },
	}
	flags := cmd.Flags()
	u.addFlags(flags)
	flags.Var(&u.at, "at", "restore the objects of this `moment` (default: just before the deletion)")
	flags.BoolVar(&u.isList, "list", false, "list each object of the plan")
	flags.DurationVar(&u.timeout, "timeout", 2*time.Minute,
		"how long to wait for a deletion in progress, a webhook or a volume")
	return cmd
}

func (u *undeleter) run(ctx context.Context, args []string) error {
	roots, err := u.selection(ctx, args)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(roots, func(ref stored.Ref) bool { return ref.Name == "" }) {
		return usage.Errorf("specify a type and a name: \"kubectl kvorum deleted\" lists them")
	}
	if u.timeout <= 0 {
		return usage.Errorf("invalid --timeout %v: must be positive", u.timeout)
	}
	codec, err := u.codec(ctx)
	if err != nil {
		return err
	}
	u.cluster, err = u.session.cluster(ctx)
	if err != nil {
		return err
	}
	captures, wasSaved, err := u.captureOrLoad(ctx, roots)
	if err != nil {
		return err
	}
	u.progress.End()
	for _, c := range captures {
		fmt.Fprintf(u.out, "%v as of revision %d, %s.\n", c.Root, c.Revision, c.Moment)
		for _, note := range c.Notes {
			fmt.Fprintln(u.out, note)
		}
	}
	// From here on, the history may be compacted at any time. A snapshot keeps it by itself.
	if !u.isDryRun && u.snapshot == "" {
		if err := u.saved.Save(captures); err != nil {
			return fmt.Errorf("failed to save the plan, so nothing was changed: %w; set "+
				"XDG_CACHE_HOME to a directory with free space", err)
		}
	}
	plan, err := u.plan(ctx, undelete.Decode(ctx, codec, captures))
	if err != nil {
		return u.resumable(err)
	}
	u.printPlan(plan)
	count := plan.Count(undelete.Restore)
	if u.isDryRun {
		fmt.Fprintf(u.out, "Would restore %s (dry run).\n", textutil.Pluralize(count, "object"))
		return failures(plan)
	}
	if count > 0 {
		err := u.confirm(ctx, fmt.Sprintf("This creates %s in %s.", textutil.Pluralize(count, "object"),
			u.cluster.host))
		if err != nil && !wasSaved {
			return errors.Join(err, u.saved.Remove())
		}
		if err != nil {
			return err
		}
	}
	if err := u.apply(ctx, plan); err != nil {
		return u.resumable(err)
	}
	return u.saved.Remove()
}

// resumable adds the way to continue to an error.
func (u *undeleter) resumable(err error) error {
	if u.isDryRun || u.snapshot != "" {
		return err
	}
	return fmt.Errorf("%w\nRun the same command again to continue. The objects are saved in %s "+
		"until then", err, u.saved)
}

// captureOrLoad prefers the history, because a saved plan may be that of an earlier deletion.
func (u *undeleter) captureOrLoad(
	ctx context.Context, roots history.Selection,
) (_ []*undelete.Capture, wasSaved bool, err error) {
	u.saved, err = undelete.SavedFileFor(fmt.Sprint(u.cluster.uid, roots, u.at.Text, u.snapshot))
	if err != nil {
		return nil, false, fmt.Errorf("found no directory for the plan: %w", err)
	}
	saved, loadErr := u.saved.Load()
	// A relative moment has moved since the first run.
	if saved != nil && u.at.IsRelative {
		u.warn("continuing with the saved plan " + string(u.saved))
		return saved, true, nil
	}
	captures, err := u.capture(ctx, roots)
	switch {
	case err == nil:
		return undelete.Merge(saved, captures), saved != nil, nil
	case saved == nil || ctx.Err() != nil:
		return nil, false, errors.Join(err, loadErr)
	}
	u.warn(fmt.Sprintf("continuing with the saved plan %s, because the history cannot be used: %v",
		u.saved, err))
	return saved, true, nil
}

func (u *undeleter) capture(
	ctx context.Context, roots history.Selection,
) (captures []*undelete.Capture, _ error) {
	r, err := u.reader(ctx)
	if err != nil {
		return nil, err
	}
	if err := u.cluster.checkSource(ctx, r); err != nil {
		return nil, err
	}
	var located []*undelete.Capture
	var lastErr error
	for _, root := range roots {
		u.progress.Show("Finding the deletion of %v", root)
		live, err := u.cluster.Get(ctx, root, "")
		if err != nil {
			return nil, err
		}
		var liveUID types.UID
		if live != nil && !stored.IsTerminating(live) {
			liveUID = live.GetUID()
		}
		c, err := undelete.Locate(ctx, r, root, u.at.Moment, liveUID)
		switch {
		case errors.Is(err, undelete.ErrNotDeleted) && liveUID != "":
			// A manifest can have objects that were not deleted.
			lastErr = fmt.Errorf("%w, and it exists: to take back a change, use \"kubectl kvorum "+
				"revert\"; to bring back deleted dependents or contents, add --at", err)
		case errors.Is(err, undelete.ErrNotDeleted):
			return nil, fmt.Errorf("%w: check the name and the namespace with \"kubectl kvorum "+
				"deleted -A\", or specify a --snapshot from before the deletion", err)
		case err != nil:
			return nil, err
		default:
			located = append(located, c)
		}
	}
	if len(located) == 0 {
		return nil, lastErr
	}
	// The earliest deletion often includes the others, which then need no reading.
	slices.SortStableFunc(located, func(a, b *undelete.Capture) int {
		return cmp.Compare(a.Revision, b.Revision)
	})
	for _, c := range located {
		key := r.Codec.Layout.Key(c.Root)
		if slices.ContainsFunc(captures, func(c *undelete.Capture) bool { return c.Values[key] != nil }) {
			continue
		}
		u.progress.Show("Reading %v and its dependents", c.Root)
		if err := c.Fill(ctx, r); err != nil {
			return nil, err
		}
		captures = append(captures, c)
	}
	return captures, nil
}

// plan waits until the deletion has ended, except in a dry run.
func (u *undeleter) plan(ctx context.Context, contents *undelete.Contents) (*undelete.Plan, error) {
	deadline := time.Now().Add(u.timeout)
	for isFirst := true; ; isFirst = false {
		survey, err := undelete.NewSurvey(ctx, u.cluster.Client, contents)
		if err != nil {
			return nil, err
		}
		vanishing := survey.Vanishing(contents)
		if len(vanishing) == 0 {
			return undelete.NewPlan(contents, survey), nil
		}
		problem := fmt.Sprintf("Kubernetes is still deleting %s, such as %v",
			textutil.Pluralize(len(vanishing), "object"), vanishing[0])
		switch {
		case u.isDryRun:
			u.warn(problem + "; the real run waits for that")
			survey.Forget(vanishing)
			return undelete.NewPlan(contents, survey), nil
		case time.Now().After(deadline):
			return nil, fmt.Errorf("%s, and a deletion cannot be stopped. \"kubectl describe %v\" "+
				"shows the finalizers that it waits for", problem, vanishing[0])
		case isFirst:
			fmt.Fprintf(u.errOut, "%s. Waiting up to %v.\n", problem, u.timeout)
		}
		if !wait.For(ctx, 2*time.Second) {
			return nil, context.Cause(ctx)
		}
	}
}

func (u *undeleter) printPlan(plan *undelete.Plan) {
	actions := []undelete.Action{undelete.Restore, undelete.Exists, undelete.Rebuilt, undelete.Skipped}
	printByKind(&u.undoer, actions, func(yield func(stored.Ref, undelete.Action) bool) {
		for _, item := range plan.Items {
			yield(item.Ref, item.Action)
		}
	})
	for _, item := range plan.Items {
		if u.isList {
			fmt.Fprintf(u.out, "%-8s %v\n", item.Action, item.Ref)
		}
	}
	u.printNotes(plan, undelete.Skipped)
}

// printNotes prints the notes that are new, and the errors of the items with an action.
func (u *undeleter) printNotes(plan *undelete.Plan, failed undelete.Action) {
	for _, item := range plan.Items {
		for _, note := range item.Notes {
			fmt.Fprintf(u.out, "Note: %v: %s\n", item.Ref, note)
		}
		item.Notes = nil
	}
	for _, item := range plan.Items {
		if item.Err != nil && item.Action == failed {
			fmt.Fprintf(u.out, "Not restored: %v: %v\n", item.Ref, item.Err)
		}
	}
}

func (u *undeleter) apply(ctx context.Context, plan *undelete.Plan) error {
	total, restored, began := plan.Count(undelete.Restore), 0, time.Now()
	if total == 0 {
		fmt.Fprintln(u.out, "There is nothing to restore.")
		return failures(plan)
	}
	applier := &undelete.Applier{
		Client: u.cluster.Client, Plan: plan, Timeout: u.timeout,
		Progress: func(done int) {
			restored = done
			u.progress.Show("Restored %d of %d objects", done, total)
		},
	}
	err := applier.Apply(ctx)
	u.progress.End()
	fmt.Fprintf(u.out, "Restored %s in %v.\n", textutil.Pluralize(restored, "object"),
		time.Since(began).Round(100*time.Millisecond))
	if err == nil {
		stop := u.progress.ShowElapsed("Verifying that the objects stay")
		err = applier.Verify(ctx, u.verifyFor)
		stop()
	}
	u.printNotes(plan, undelete.Restore)
	if err := cmp.Or(err, failures(plan)); err != nil {
		return err
	}
	fmt.Fprintf(u.out, "All of them still exist after %v.\n", u.verifyFor)
	return nil
}

func failures(plan *undelete.Plan) error {
	count := 0
	for _, item := range plan.Items {
		if item.Err != nil {
			count++
		}
	}
	if count == 0 {
		return nil
	}
	return fmt.Errorf("%s cannot be restored; the reasons are above", textutil.Pluralize(count, "object"))
}
