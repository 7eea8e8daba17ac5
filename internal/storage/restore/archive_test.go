package restore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

// recorded implements archive.Source.
type recorded stopped

func (r recorded) KeepLog(group.Index) {}

func (r recorded) Read(context.Context) (group.Index, error) {
	return r.store.Position().Index, nil
}

func (r recorded) Applied() (group.Index, uint64) {
	return r.store.Position().Index, uint64(r.store.Revision())
}

func (r recorded) Committed(first group.Index, size uint64) ([]*raftpb.Entry, error) {
	return r.log.Entries(uint64(first), uint64(r.store.Position().Index)+1, size)
}

func (r recorded) View() (group.View, uint64, error) {
	view, err := r.store.View()
	return view, uint64(r.store.Revision()), err
}

func newArchive(t *testing.T) archive.Store {
	s, err := archive.OpenDirectory(t.TempDir(), true)
	must(t, err)
	return s
}

// record archives a base snapshot, and then one entry every 2 seconds.
func (m *testMember) record(to archive.Store, signs string, entries ...[]proto.Message) {
	r := archive.New(archive.Config{
		Store: to, Source: recorded(m.stopped), Group: fmt.Sprintf("%x", m.Identity().Cluster),
		Signs:    func() []string { return strings.Fields(signs) },
		Succeeds: func(archive.Mark) bool { return true }, Logger: slog.New(slog.DiscardHandler),
	})
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithTimeout(m.t.Context(), 5*time.Minute)
	defer cancel()
	running.Go(func() { r.Follow(ctx) })
	running.Go(func() { r.Record(ctx) })
	for _, requests := range entries {
		time.Sleep(2 * time.Second)
		synctest.Wait()
		m.write(requests...)
	}
	must(m.t, r.Wait(ctx, m.store.Position().Index))
}

var twoPuts = []proto.Message{put("key", "1"), put("key", "2")}

func TestRestorePoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from := newArchive(t)
		early, late := time.Now().Add(3*time.Second), time.Now().Add(time.Hour)
		bootstrap(t).record(from, "old", twoPuts, enableAuth)
		for name, c := range map[string]struct {
			point      archive.Point
			atOrBefore bool
			revision   int64  // 0 if the point is rejected
			warning    string // empty for the latest state
		}{
			"no point":         {archive.Point{}, false, 3, ""},
			"last revision":    {archive.Point{Label: 3}, false, 3, ""},
			"earlier revision": {archive.Point{Label: 2}, false, 2, "enabled authentication"},
			"future revision":  {archive.Point{Label: 4}, false, 0, ""},
			"earlier time":     {archive.Point{Time: early}, true, 3, "enabled authentication"},
			"future time":      {archive.Point{Time: late}, false, 0, ""},
			"at or before":     {archive.Point{Time: late}, true, 3, ""},
		} {
			source := &Archive{Store: from, Point: c.point, AtOrBefore: c.atOrBefore}
			j, latest := &Job{Plan: restoreplan.New(), Source: source, ReviveAccess: true},
				c.warning == ""
			s, estimateErr := j.Plan.Stores[0], j.Estimate(t.Context())
			estimate, err := s.Revision, j.DryRun(t.Context(), options(vfs.NewMem(), "new"))
			if c.revision == 0 {
				if estimateErr == nil || !errors.As(err, new(datadir.Declined)) {
					t.Errorf("%s: estimate: %v, dry run: %v", name, estimateErr, err)
				}
				continue
			}
			must(t, estimateErr, err)
			if s.Revision != c.revision || c.point.Time != early && estimate != c.revision ||
				s.Contents.Auth != latest || source.Latest != latest ||
				!hasOnly(j.Plan.Warnings, c.warning) {
				t.Errorf("%s: %+v, estimate %d, warnings %q", name, s, estimate, j.Plan.Warnings)
			}
		}
	})
}

// Any other restore must exceed the revisions of the cluster that was restored before.
func TestOnlyALateMemberReusesTheRevision(t *testing.T) {
	const bump = restoreplan.RevisionBump
	for signs, incomplete := range map[string]bool{"a b": true, "a b c": false, "": false} {
		synctest.Test(t, func(t *testing.T) {
			from, m, before := newArchive(t), bootstrap(t), time.Now().Add(time.Second)
			m.record(from, "old", twoPuts)
			time.Sleep(time.Hour)
			m.DataDir, m.Store = "new", options(m.Store.FS, "new")
			must(t, m.Create(t.Context(),
				&Job{Plan: restoreplan.New(), Source: &Archive{Store: from}}))
			m.open()
			m.record(from, InstallationSign+"1 "+signs)
			other := Member{Members: founders, Continues: 1}
			for source, late := range map[*Archive]bool{
				{Target: m.Member, Point: archive.Point{Label: 2}}:        incomplete,
				{Target: m.Member, Point: archive.Point{Time: before}}:    incomplete,
				{Target: m.Member, Point: archive.Point{Label: 3 + bump}}: false,
				{Target: other, Point: archive.Point{Label: 2}}:           false,
				{Target: m.Member}: false,
			} {
				source.Store = from
				got, err := source.Describe(t.Context())
				if err != nil || (got.Highest.Revision == 3) != late {
					t.Errorf("disks %q, state %v: got %+v, %v", signs, source.Point, got, err)
				}
			}
			c, err := archive.Load(t.Context(), from)
			must(t, err)
			c.Histories[len(c.Histories)-1].Bases = nil
			source := &Archive{Target: m.Member, Point: archive.Point{Time: before}}
			if got := source.locate(c).Highest; (got.Revision == 3) != incomplete {
				t.Errorf("disks %q, during the first base snapshot: got %+v", signs, got)
			}
		})
	}
}

func TestLateMemberWithKeptRevisionsGetsTheSameState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, m := newArchive(t), bootstrap(t)
		m.record(from, "old", twoPuts)
		time.Sleep(time.Hour)
		restoreInto := func(dir string) (hash uint64) {
			m.DataDir, m.Store = dir, options(m.Store.FS, dir)
			source := &Archive{Store: from, Target: m.Member, Point: archive.Point{Label: 3}}
			j := &Job{Plan: restoreplan.New(), Source: source, Revisions: Revisions{Exact: true}}
			must(t, m.Create(t.Context(), j))
			return j.Hash
		}
		first := restoreInto("first")
		m.open()
		m.record(from, "a b", enableAuth)
		if late := restoreInto("late"); late != first {
			t.Errorf("the hashes are %x and %x", first, late)
		}
	})
}

func TestChangesKeepPreviousValuesAcrossACompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, m := newArchive(t), bootstrap(t)
		m.write(put("key", "0"))
		m.append(twoPuts...) // applied together with the next entry
		m.record(from, "old", []proto.Message{
			put("key", "3"), &pb.CompactionRequest{Revision: 5}, put("new", "4"),
		})
		catalog, err := archive.Load(t.Context(), from)
		must(t, err)
		for first, want := range map[int64]string{
			2: "snapshot@2 0>1 1>2 2>3 >4", 3: "0>1 1>2 2>3 >4", 4: "1>2 2>3 >4", 7: "",
		} {
			var got []string
			h := History{Archive: from, Catalog: catalog, FS: vfs.NewMem(), Dir: "history"}
			h.OnSnapshot = func(revision int64, _ bool, _ RangeFunc) error {
				got = append(got, fmt.Sprint("snapshot@", revision))
				return nil
			}
			next, err := h.Changes(t.Context(), first, nil, func(events []*mvccpb.Event) error {
				for _, e := range events {
					got = append(got, fmt.Sprintf("%s>%s", e.PrevKv.GetValue(), e.Kv.Value))
				}
				return nil
			})
			if err != nil || next != 7 || strings.Join(got, " ") != want {
				t.Errorf("from %d: got %q, next %d, %v; want %q", first, got, next, err, want)
			}
		}
	})
}

// TestChangesReachBeforeARestore restores revision 3 of 4. The discarded change is part of the
// past, unless the restored cluster has used its revision again.
func TestChangesReachBeforeARestore(t *testing.T) {
	for _, c := range []struct {
		revisions Revisions
		want      string
	}{{Revisions{}, "1 2 lost snapshot new"}, {Revisions{Exact: true}, "1 snapshot new"}} {
		synctest.Test(t, func(t *testing.T) {
			from, m := newArchive(t), bootstrap(t)
			m.record(from, "old", append(slices.Clip(twoPuts), put("key", "lost")))
			time.Sleep(time.Hour)
			m.DataDir, m.Store = "restored", options(m.Store.FS, "restored")
			source := &Archive{Store: from, Target: m.Member, Point: archive.Point{Label: 3}}
			job := &Job{Plan: restoreplan.New(), Source: source, Revisions: c.revisions}
			must(t, m.Create(t.Context(), job))
			m.open()
			takeover := make([][]proto.Message, 20) // the new base snapshot takes 30 seconds
			m.record(from, "a b", append(takeover, []proto.Message{put("key", "new")})...)
			catalog, err := archive.Load(t.Context(), from)
			must(t, err)
			var got []string
			h := History{Archive: from, Catalog: catalog, FS: vfs.NewMem(), Dir: "history"}
			h.OnSnapshot = func(int64, bool, RangeFunc) error {
				got = append(got, "snapshot")
				return nil
			}
			next := int64(2)
			for range 2 { // once for each cluster
				next, err = h.Changes(t.Context(), next, nil, func(events []*mvccpb.Event) error {
					for _, e := range events {
						got = append(got, string(e.Kv.Value))
					}
					return nil
				})
				must(t, err)
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestChangesOfKeptValuesAreEmittedInPieces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const valueBytes, revisions = emitBytes / 16, 10
		from, m := newArchive(t), bootstrap(t)
		value := strings.Repeat("v", valueBytes)
		m.write(put("a", value), put("b", value))
		keep := func(key string) *pb.RequestOp {
			r := &pb.PutRequest{Key: []byte(key), IgnoreValue: true}
			return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
		}
		txn := &pb.TxnRequest{Success: []*pb.RequestOp{keep("a"), keep("b")}}
		m.record(from, "old", slices.Repeat([]proto.Message{txn}, revisions))
		catalog, err := archive.Load(t.Context(), from)
		must(t, err)
		var got []int
		h := History{Archive: from, Catalog: catalog, FS: vfs.NewMem(), Dir: "history"}
		_, err = h.Changes(t.Context(), 4, nil, func(events []*mvccpb.Event) error {
			got = append(got, len(events))
			return nil
		})
		// An event has two values, and a revision has two events.
		if want := []int{8, 8, 4}; err != nil || !slices.Equal(got, want) {
			t.Errorf("got calls with %v events and %v, want %v", got, err, want)
		}
	})
}
