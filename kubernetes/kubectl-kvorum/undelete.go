package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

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
	at       moment.Flag
	timeout  time.Duration
	isList   bool
	planFile string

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
	flags.Var(&u.at, "at",
		"restore the objects of this `moment` (default: just before the deletion)")
	flags.StringVar(&u.planFile, "plan", "",
		"restore the objects in this `file`, which an earlier run saved")
	flags.BoolVar(&u.isList, "list", false, "list each object of the plan")
	flags.DurationVar(&u.timeout, "timeout", 2*time.Minute,
		"how long to wait for a deletion in progress, a webhook or a volume")
	return cmd
}

func (u *undeleter) run(ctx context.Context, args []string) error {
	roots, err := u.roots(ctx, args)
	if err != nil {
		return err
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
	captures, err := u.captureOrLoad(ctx, roots)
	if err != nil {
		return err
	}
	u.progress.End()
	for _, c := range captures {
		// Under another prefix, the plan would look finished, and its file would be deleted.
		if c.Values[codec.Layout.Key(c.Root)] == nil {
			return usage.Errorf("the plan has no %v under %s: specify the --etcd-prefix of the "+
				"first run", c.Root, codec.Layout)
		}
		fmt.Fprintf(u.out, "%v as of %s, %s.\n", c.Root, u.at.Describe(c.Revision), c.Moment)
		for _, note := range c.Notes {
			fmt.Fprintln(u.out, note)
		}
	}
	plan, err := u.plan(ctx, undelete.Decode(ctx, codec, captures))
	if err != nil {
		return u.resumable(err)
	}
	u.printPlan(plan)
	count := plan.Count(undelete.Restore)
	objects := textutil.Pluralize(count, "object")
	if u.isDryRun {
		fmt.Fprintf(u.out, "Would restore %s (dry run).\n", objects)
		return cmp.Or(failures(plan), lostVolumes(plan))
	}
	if count > 0 {
		err := u.confirm(ctx, fmt.Sprintf("This creates %s in %s.", objects, u.cluster.host))
		if err != nil {
			return u.resumable(err)
		}
	}
	if err := u.apply(ctx, plan); err != nil {
		return u.resumable(err)
	}
	if u.saved != "" {
		err = u.saved.Remove()
	}
	return cmp.Or(lostVolumes(plan), err)
}

func (u *undeleter) roots(ctx context.Context, args []string) (history.Selection, error) {
	if u.planFile != "" {
		if len(args)+len(u.files) > 0 || !u.at.IsZero() || u.snapshot != "" {
			return nil, usage.Errorf("--plan has its own objects and moment: omit the other ones")
		}
		return nil, nil
	}
	roots, err := u.selection(ctx, args)
	if slices.ContainsFunc(roots, func(ref stored.Ref) bool { return ref.Name == "" }) {
		return nil, usage.Errorf("specify a type and a name: \"kubectl kvorum deleted\" lists them")
	}
	if slices.ContainsFunc(roots, func(ref stored.Ref) bool {
		return stored.IsEphemeral(ref.Resource)
	}) {
		return nil, usage.Errorf("events and leases are not restored: \"kubectl kvorum get\" " +
			"prints them")
	}
	return roots, err
}

// resumable adds the way to continue to an error.
func (u *undeleter) resumable(err error) error {
	if u.isDryRun || u.saved == "" {
		return err
	}
	return fmt.Errorf("%w\nThe objects are saved in %s, so you can run the command again even "+
		"after a compaction", err, u.saved)
}

// retainVolumes saves the volumes that Kubernetes would erase once their claims are gone.
func (u *undeleter) retainVolumes(
	ctx context.Context, volumes map[stored.Ref]*unstructured.Unstructured,
) error {
	if len(volumes) == 0 {
		return nil
	}
	count := textutil.Pluralize(len(volumes), "volume")
	fmt.Fprintf(u.out, "The deletion is about to erase %s, which the reclaim policy Retain "+
		"prevents.\n", count)
	if u.isDryRun {
		fmt.Fprintln(u.out, "RUN THE COMMAND WITHOUT --dry-run NOW to set it.")
		return nil
	}
	err := u.confirm(ctx, fmt.Sprintf("This sets that policy on %s in %s.", count, u.cluster.host))
	if err != nil {
		return err
	}
	for _, ref := range slices.SortedFunc(maps.Keys(volumes), stored.Ref.Compare) {
		if err := undelete.Retain(ctx, u.cluster.Client, ref, volumes[ref]); err != nil {
			// The others may still be saved.
			u.warn(fmt.Sprintf("failed to retain %v: %v", ref, err))
			continue
		}
		fmt.Fprintf(u.out, "Note: %v: now has the reclaim policy Retain, and keeps it\n", ref)
	}
	return nil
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
		if isFirst {
			if err := u.retainVolumes(ctx, survey.EndangeredVolumes(contents)); err != nil {
				return nil, err
			}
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
	actions := []undelete.Action{
		undelete.Restore, undelete.Exists, undelete.Rebuilt, undelete.Skipped,
	}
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
	u.printNotes(plan, undelete.Skipped, undelete.Exists)
}

// printNotes prints the notes that are new, and the errors of the items with an action.
func (u *undeleter) printNotes(plan *undelete.Plan, failed ...undelete.Action) {
	// A hundred equal notes would hide the one about a lost volume.
	const maxRepeats = 3
	counts := map[string]int{}
	for _, item := range plan.Items {
		for _, note := range item.Notes {
			counts[note]++
			if counts[note] <= maxRepeats || u.isList {
				fmt.Fprintf(u.out, "Note: %v: %s\n", item.Ref, note)
			}
		}
		item.Notes = nil
	}
	for _, note := range slices.Sorted(maps.Keys(counts)) {
		if counts[note] > maxRepeats && !u.isList {
			fmt.Fprintf(u.out, "Note: each of %d more, which --list names: %s\n",
				counts[note]-maxRepeats, note)
		}
	}
	for _, item := range plan.Items {
		if item.Err != nil && slices.Contains(failed, item.Action) {
			fmt.Fprintf(u.out, "Not restored: %v: %v\n", item.Ref, item.Err)
		}
	}
}

func (u *undeleter) apply(ctx context.Context, plan *undelete.Plan) error {
	total, restored, began := plan.Count(undelete.Restore), 0, time.Now()
	if total == 0 {
		fmt.Fprintln(u.out, "Nothing was changed.")
		return failures(plan)
	}
	applier := &undelete.Applier{
		Client: u.cluster.Client, Plan: plan, Timeout: u.timeout,
		Progress: func(done int) {
			restored = done
			u.progress.Show("Restored %d of %d objects", done, total)
		},
		Waiting: func(ref stored.Ref, err error) {
			u.warn(fmt.Sprintf("retrying %v for up to %v: %v", ref, u.timeout, err))
		},
	}
	err := applier.Apply(ctx)
	u.progress.End()
	if err == nil {
		fmt.Fprintf(u.out, "Restored %s in %v.\n", textutil.Pluralize(restored, "object"),
			time.Since(began).Round(100*time.Millisecond))
		stop := u.progress.ShowElapsed("Verifying that the objects stay")
		err = applier.Verify(ctx, u.verifyFor)
		stop()
	}
	// An object can also have appeared since the plan.
	u.printNotes(plan, undelete.Restore, undelete.Exists)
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
	return fmt.Errorf("%s cannot be restored; the reasons are above",
		textutil.Pluralize(count, "object"))
}

// lostVolumes is a failure that a second run cannot repair.
func lostVolumes(plan *undelete.Plan) error {
	count := 0
	for _, item := range plan.Items {
		if item.LacksVolume && item.Action == undelete.Restore {
			count++
		}
	}
	if count == 0 {
		return nil
	}
	return fmt.Errorf("the contents of %s cannot be restored. Each claim stays Pending until you "+
		"create a volume of that name, for example from a backup. For an empty volume, delete the "+
		"claim and apply its manifest again", textutil.Pluralize(count, "volume"))
}
