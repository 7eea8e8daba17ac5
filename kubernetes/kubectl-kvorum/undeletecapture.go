package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/kubernetes/internal/history"
	"github.com/kvorum/kvorum/kubernetes/internal/stored"
	"github.com/kvorum/kvorum/kubernetes/internal/undelete"
)

// captureOrLoad prefers the history, because a saved plan may be that of an earlier deletion.
func (u *undeleter) captureOrLoad(
	ctx context.Context, roots history.Selection,
) (_ []*undelete.Capture, err error) {
	if u.planFile != "" {
		u.saved = undelete.SavedFile(u.planFile)
		saved, err := u.saved.Load(u.cluster.uid)
		if saved == nil && err == nil {
			err = usage.Errorf("--plan %s does not exist", u.planFile)
		}
		return saved, err
	}
	if u.snapshot != "" {
		return u.capture(ctx, roots, false) // the snapshot keeps the objects by itself
	}
	u.saved, err = undelete.SavedFileFor(fmt.Sprint(u.cluster.uid, roots, u.at.Text))
	if err != nil {
		return nil, fmt.Errorf("found no directory for the plan: %w", err)
	}
	saved, err := u.saved.Load(u.cluster.uid)
	if err != nil {
		return nil, fmt.Errorf("failed to look for a saved plan: %w", err)
	}
	// A relative moment has moved since the first run.
	if u.at.IsRelative && u.saved.IsRecent() {
		u.warn("continuing with the saved plan " + string(u.saved))
		return saved, nil
	}
	captures, err := u.capture(ctx, roots, saved != nil && u.saved.IsRecent())
	switch {
	case err == nil:
		return u.save(saved, captures)
	case saved == nil || ctx.Err() != nil:
		return nil, err
	case !u.saved.IsRecent():
		return nil, fmt.Errorf("%w\nA plan from more than a day ago exists. To see it, run: "+
			"kubectl kvorum undelete --dry-run --plan %s", err, textutil.ShellWord(string(u.saved)))
	case errors.Is(err, undelete.ErrNotDeleted):
		err = errors.New("it no longer has the deletion") // the advice does not apply
	}
	u.warn(fmt.Sprintf("continuing with the saved plan %s, because the history cannot be used: %v",
		u.saved, err))
	return saved, nil
}

// save protects the captures from a compaction, and returns them with those that are still saved.
func (u *undeleter) save(saved, captures []*undelete.Capture) ([]*undelete.Capture, error) {
	isOther := saved != nil && (undelete.IsSuperseded(saved, captures) || !u.saved.IsRecent())
	if !isOther {
		captures = undelete.Merge(saved, captures)
	}
	if u.isDryRun {
		return captures, nil
	}
	if isOther {
		earlier, err := u.saved.SetAside()
		if err != nil {
			return nil, err
		}
		u.warn("an earlier undelete was not finished. For its objects, run: kubectl kvorum " +
			"undelete --plan " + textutil.ShellWord(string(earlier)))
	}
	if err := u.saved.Save(u.cluster.uid, captures); err != nil {
		return nil, fmt.Errorf("failed to save the plan, so nothing was changed: %w; set "+
			"XDG_CACHE_HOME to a directory with free space", err)
	}
	return captures, nil
}

func (u *undeleter) capture(
	ctx context.Context, roots history.Selection, isResumed bool,
) ([]*undelete.Capture, error) {
	r, err := u.reader(ctx)
	if err != nil {
		return nil, err
	}
	if err := u.cluster.checkSource(ctx, r); err != nil {
		return nil, err
	}
	liveUIDs := map[stored.Ref]types.UID{}
	for _, root := range roots {
		live, err := u.cluster.Get(ctx, root, "")
		if err != nil {
			return nil, err
		}
		if live != nil && !stored.IsTerminating(live) {
			liveUIDs[root] = live.GetUID()
		}
	}
	captures, err := undelete.CaptureAll(ctx, r, roots, u.at.Moment, liveUIDs, u.progress.Show)
	if err != nil {
		return nil, err
	}
	for _, c := range captures {
		// Between two runs, the user may have deleted an object that was in the way.
		if !isResumed {
			err = cmp.Or(err, c.CheckCurrent(ctx, r, liveUIDs[c.Root]))
		}
	}
	return captures, cmp.Or(err,
		u.checkRevision(ctx, r, withContents(slices.Clone(roots)), u.at.Moment))
}
