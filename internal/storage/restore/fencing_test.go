package restore

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/witness"
)

func TestUnreachableWitnessIsNotReportedAsFenced(t *testing.T) {
	f, plan := &Fencing{By: 1, Provider: witness.Provider{}}, restoreplan.New()
	f.AddWitness(Witness{1, &store.WitnessSetting{ID: 2,
		Location: filepath.Join(t.TempDir(), "gone")}})
	plan.Fences = f.describe()
	err := f.fenceWitnesses(t.Context(), plan)
	if err == nil || !strings.Contains(err.Error(), "--allow-unfenced") {
		t.Errorf("by default: got %v", err)
	}
	f.AllowUnfenced = true
	if err := f.fenceWitnesses(t.Context(), plan); err != nil || f.WitnessFenced ||
		len(plan.Warnings) != 1 || len(plan.Fences) > 0 {
		t.Errorf("fenced: %t, plan: %+v, error: %v", f.WitnessFenced, plan, err)
	}
}

func TestWitnessDecidesBetweenRecoveries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, id := t.TempDir(), group.WitnessID(1)
		must(t, witness.Provider{}.Create(t.Context(), 1, id, dir))
		for _, c := range []struct {
			name string
			Fencing
			location string
			want     error
		}{
			{"the first recovery", Fencing{By: 1, Exclusive: true}, dir, nil},
			{"its repetition", Fencing{By: 1, Exclusive: true, WitnessPath: dir}, "", nil},
			{"a rival", Fencing{By: 2, Exclusive: true}, dir, witnessctl.ErrFenced},
			{"a restore that is not exclusive", Fencing{By: 2}, dir, nil},
		} {
			w := Witness{1, &store.WitnessSetting{ID: id, Location: c.location}}
			c.Provider = witness.Provider{}
			c.AddWitness(Witness{}, w, w, Witness{1, new(store.WitnessSetting)})
			err := c.fenceWitnesses(t.Context(), restoreplan.New())
			if !errors.Is(err, c.want) {
				t.Errorf("%s: got %v, want %v", c.name, err, c.want)
			}
			if c.WitnessFenced != (c.want == nil) {
				t.Errorf("%s reports the witness as fenced: %t", c.name, c.WitnessFenced)
			}
			if c.Witnesses[1].Setting.ID != 0 {
				t.Errorf("%s lists the witness twice", c.name)
			}
			if !hasOnly(c.describe(), dir) {
				t.Errorf("%s announces %q", c.name, c.describe())
			}
		}
	})
}

func TestArchiveFenceRequiresAHigherRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, m := newArchive(t), bootstrap(t)
		m.record(from, "old", twoPuts)
		before, err := archive.Load(t.Context(), from)
		must(t, err)
		m.DataDir = "new"
		for bump := range int64(2) {
			j := &Job{
				Plan: restoreplan.New(), Source: &Archive{Store: from},
				Fencing:   &Fencing{Archive: from},
				Revisions: Revisions{Exact: true, Bump: bump},
			}
			failure := m.Create(t.Context(), j)
			after, err := archive.Load(t.Context(), from)
			must(t, err)
			fenced, want := after.Objects > before.Objects, bump > 0
			if (failure == nil) != want || fenced != want || len(j.Plan.Warnings) > 0 {
				t.Errorf("bump %d: fenced: %t, %q, %v", bump, fenced, j.Plan.Warnings, failure)
			}
		}
	})
}

// readOnly is an archive that rejects new objects.
type readOnly struct{ archive.Store }

func (readOnly) Create(context.Context, string, []byte) error { return errors.New("read-only") }

func TestFailedArchiveFenceStopsTheRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, m := newArchive(t), bootstrap(t)
		m.record(from, "old", twoPuts)
		m.DataDir = "new"
		for _, allowed := range []bool{false, true} {
			j := &Job{
				Plan: restoreplan.New(), Source: &Archive{Store: from},
				Fencing: &Fencing{Archive: readOnly{from}, AllowUnfenced: allowed},
			}
			err := m.Create(t.Context(), j)
			if (err == nil) != allowed || (allowed && !hasOnly(j.Plan.Warnings, "read-only")) {
				t.Errorf("allowed: %t, warnings %q, %v", allowed, j.Plan.Warnings, err)
			}
		}
	})
}

// unreadable is an archive that cannot be listed.
type unreadable struct{ archive.Store }

func (unreadable) List(context.Context, string, string, func(archive.Object) error) error {
	return errors.New("unreachable")
}

func TestUnreadableArchiveMayBeLeftUnfenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, m := newArchive(t), bootstrap(t)
		m.record(from, "old", twoPuts)
		m.DataDir = "new"
		for _, allowed := range []bool{false, true} {
			j := &Job{
				Plan: restoreplan.New(), Source: &Archive{Store: from},
				Revisions: Revisions{Exact: true, Bump: 1},
				Fencing:   &Fencing{Archive: unreadable{from}, AllowUnfenced: allowed},
			}
			err := m.Create(t.Context(), j)
			if !allowed && (err == nil || !strings.Contains(err.Error(), "--allow-unfenced")) {
				t.Errorf("by default: got %v", err)
			}
			isReported := hasOnly(j.Plan.Warnings, "unreachable") && len(j.Plan.Fences) == 0
			if allowed && (err != nil || !isReported) {
				t.Errorf("if allowed: plan %+v, %v", j.Plan, err)
			}
		}
	})
}
