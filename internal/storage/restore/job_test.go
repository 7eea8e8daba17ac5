package restore

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
)

func TestReviewSeesLaterCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, backup, later := bootstrap(t), newArchive(t), newArchive(t)
		m.record(backup, "old")
		m.record(later, "old", twoPuts, enableAuth)
		must(t, m.close())
		for name, c := range map[string]struct {
			later    Evidence
			warnings int
		}{
			"empty archive": {&Archive{Store: newArchive(t)}, 0},
			"archive":       {&Archive{Store: later}, 2},     // access and revision
			"directory":     {Directory{Path: m.DataDir}, 2}, // access and revision
		} {
			reopens, rejected := false, errors.New("rejected")
			j := &Job{
				Plan: restoreplan.New(), Source: &Archive{Store: backup},
				Later:     []Evidence{c.later},
				Revisions: Revisions{Exact: true}, ReviveAccess: true,
				Review: func(l *Loaded) error { reopens = l.Reopens; return rejected },
			}
			err := j.DryRun(t.Context(), options(m.Store.FS, name))
			if !errors.Is(err, datadir.Declined{Err: rejected}) || reopens != (c.warnings > 0) ||
				len(j.Plan.Warnings) != c.warnings {
				t.Errorf("%s: reopens: %t, warnings %q, %v", name, reopens, j.Plan.Warnings, err)
			}
		}
		plan := restoreplan.New()
		GiveUp(plan, &restoreplan.Store{NextRevision: 2}, m.Store.FS, m.DataDir)
		if !hasOnly(plan.Losses, "revision 3") || !hasOnly(plan.Warnings, "revision 3") {
			t.Errorf("giving up the later copy: %+v", plan)
		}
	})
}

func TestFailedLogicalClusterDoesNotStopTheOthers(t *testing.T) {
	p, full := restoreplan.New(), errors.New("disk full")
	p.Add("skipped", restoreplan.Skip, "")
	p.Add("bad", restoreplan.Restore, "").Create = func(context.Context, string) error {
		return full
	}
	p.Add("good", restoreplan.Restore, "").Create = func(context.Context, string) error {
		return nil
	}
	must(t, p.Err(), CreateClusters(t.Context(), p, ""))
	if p.Err() == nil || !slices.Equal(p.Names(restoreplan.Restore), []string{"good"}) {
		t.Errorf("restored %q: %v", p.Names(restoreplan.Restore), p.Err())
	}
	p.Reservations = append(p.Reservations, func(string) error { return full })
	if err := CreateClusters(t.Context(), p, ""); !errors.Is(err, full) {
		t.Errorf("a failed reservation returned %v", err)
	}
}

func TestExcessiveBumpIsDeclined(t *testing.T) {
	m := bootstrap(t)
	must(t, m.close())
	j := &Job{Plan: restoreplan.New(), Source: Directory{Path: m.DataDir},
		Revisions: Revisions{Exact: true, Bump: MaxRevision}}
	err := j.DryRun(t.Context(), options(m.Store.FS, "new"))
	if !errors.As(err, new(datadir.Declined)) {
		t.Errorf("got %v", err)
	}
}
func TestRevisionExceedsDataThatWasSetAside(t *testing.T) {
	m := bootstrap(t)
	must(t, m.close())
	fs, source := m.Store.FS, Directory{Path: m.DataDir}
	earlier := &testMember{t: t, Member: m.Member}
	earlier.DataDir, earlier.Store = "earlier", options(fs, "earlier")
	must(t, earlier.Create(t.Context(), &Job{Plan: restoreplan.New(), Source: source}))
	check := func(hasPeers bool, wantNext, wantReached int64) {
		t.Helper()
		var reached int64
		j := &Job{
			Plan: restoreplan.New(), Source: source, HasPeers: hasPeers,
			Later:  []Evidence{Directory{Path: earlier.DataDir}},
			Review: func(l *Loaded) error { reached = l.Reached; return nil },
		}
		opts := options(fs, "new")
		must(t, fs.MkdirAll(opts.Dir, 0o700), j.DryRun(t.Context(), opts))
		if next := j.Plan.Stores[0].NextRevision; next != wantNext || reached != wantReached {
			t.Errorf("with peers: %t: resumes at %d, after %d", hasPeers, next, reached)
		}
	}
	check(false, 1+restoreplan.RevisionBump, 0) // the earlier restore has never served
	earlier.open()
	earlier.append(put("k", "v"))
	must(t, earlier.close())
	check(false, 1+2*restoreplan.RevisionBump, 1+restoreplan.RevisionBump)
	check(true, 1+restoreplan.RevisionBump, 1+restoreplan.RevisionBump)
}
