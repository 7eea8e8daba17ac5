package autopilot

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/space"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
)

// deletedStore is a nearly full store whose latest revision has deleted all keys.
type deletedStore struct {
	Store
	revision, compacted int64
}

func (s *deletedStore) CompactRevision() int64               { return s.compacted }
func (s *deletedStore) Revision() int64                      { return s.revision }
func (s *deletedStore) RevisionKeeping(int64) (int64, error) { return s.revision, nil }
func (*deletedStore) HistoryBytes() int64                    { return 90 << 20 }
func (*deletedStore) SizeBytes() int64                       { return 90 << 20 }

func TestDeletionIsKeptWhileWritesFit(t *testing.T) {
	for name, c := range map[string]struct {
		retention, wantAge       time.Duration
		isShort, delays, follows bool
	}{
		"near the quota":  {wantAge: space.UndoWindow},
		"short retention": {retention: time.Minute, wantAge: space.UndoWindow},
		"long retention":  {retention: 3 * time.Hour, wantAge: 3 * time.Hour},
		"short disk":      {isShort: true, wantAge: space.UndoWindow},
		"writes wait":     {isShort: true, delays: true, wantAge: space.WatchGrace},
		"on a follower":   {isShort: true, delays: true, follows: true, wantAge: space.WatchGrace},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &deletedStore{revision: 7}
			m := spaceManager{Pilot: &Pilot{member: Member{
				Store: s, Quota: func() int64 { return 100 << 20 },
				ShortOfDisk:      func() bool { return c.isShort },
				DiskDelaysWrites: func() bool { return c.delays },
				Retention:        func() time.Duration { return c.retention },
				Propose: func(_ context.Context, req *pb.InternalRaftRequest) error {
					s.compacted = req.Compaction.Revision
					return nil
				},
			}}}
			m.cfg.Autopilot = true
			deletedAt := time.Now()
			for s.compacted != s.revision && time.Since(deletedAt) <= 2*c.wantAge {
				time.Sleep(checkInterval)
				m.compact(t.Context(), !c.follows)
			}
			if age := time.Since(deletedAt); age < c.wantAge || age > 2*c.wantAge {
				t.Errorf("%s: compacted up to revision %d after %v", name, s.compacted, age)
			}
		})
	}
}

// quotaBytes is the quota of a fullMember. A put of valueBytes takes about 1% of it.
const quotaBytes, valueBytes = 1 << 20, 10 << 10

// fullMember is a member with autopilot and a small quota.
type fullMember struct {
	*membertest.Member
	t *testing.T
}

func openFullMember(t *testing.T) fullMember {
	cfg := membertest.SoleConfig(vfs.NewMem())
	cfg.Autopilot, cfg.QuotaBytes = true, quotaBytes
	m := membertest.OpenReady(t, cfg, Attach)
	membertest.WaitFor(t, "autopilot", m.Space.Active)
	return fullMember{m, t}
}

func (m fullMember) fill(prefix string, keys, sizeBytes int) {
	for i := range keys {
		m.MustPut(m.t, fmt.Sprint(prefix, i), strings.Repeat("x", sizeBytes))
	}
}

func (m fullMember) deletePrefix(prefix string) (revision int64) {
	key, end := keyspace.PrefixRange(prefix)
	resp, err := m.Keys.DeleteRange(m.t.Context(), &pb.DeleteRangeRequest{Key: key, RangeEnd: end})
	membertest.MustSucceed(m.t)(resp, err)
	return resp.Header.Revision
}

func TestWaitingWriteDiscardsOnlyTheHistoryThatItNeeds(t *testing.T) {
	t.Parallel()
	m := openFullMember(t)
	m.fill("other/", 50, valueBytes)
	m.fill("other/", 4, valueBytes) // less history than autopilot would like to free
	m.fill("deleted/", 40, valueBytes)
	deletion := m.deletePrefix("deleted/")
	if m.HasFinding(health.QuotaLow) {
		t.Error("history that autopilot can discard is reported as a lack of space")
	}

	tooLarge := &pb.PutRequest{Key: []byte("k"), Value: make([]byte, quotaBytes*6/10)}
	_, err := m.Keys.Put(t.Context(), tooLarge)
	if !errors.Is(err, store.ErrNoSpace) || m.Store.CompactRevision() > 0 {
		t.Fatalf("a write that can never fit: %v, compacted %d", err, m.Store.CompactRevision())
	}
	for i := 0; m.Store.CompactRevision() <= 0; i++ {
		m.fill(fmt.Sprint("new/", i), 1, valueBytes)
	}
	if compacted := m.Store.CompactRevision(); compacted >= deletion {
		t.Errorf("revision %d was compacted, although older history was enough", compacted)
	}
	m.fill("newer/", 30, valueBytes) // these fit only without the deleted keys
}

func TestCheckUndoPredictsTheCompaction(t *testing.T) {
	t.Parallel()
	m := openFullMember(t)
	check := func(prefix string, want bool) {
		t.Helper()
		key, end := keyspace.PrefixRange(prefix)
		resp, err := m.Keys.CheckUndo(t.Context(),
			&keyspb.UndoCheckRequest{Key: key, RangeEnd: end})
		if err != nil || resp.CompactedSoon != want {
			t.Errorf("%s at %d bytes: got %v, %v", prefix, m.Store.SizeBytes(), resp, err)
		}
	}
	m.fill("values/", 10, valueBytes)
	longKeys := "keys/" + strings.Repeat("k", valueBytes)
	m.fill(longKeys, 50, 0)
	check("values/", false)
	check("keys/", true) // their tombstones are as large
	m.fill("more/", 32, valueBytes)
	check("values/", true)
	check("absent/", false)
}
