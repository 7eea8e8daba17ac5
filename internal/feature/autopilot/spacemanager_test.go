package autopilot

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/member/space"
)

// deletedStore is a full store whose latest revision has deleted all keys.
type deletedStore struct {
	Store
	revision, compacted int64
}

func (s *deletedStore) CompactRevision() int64               { return s.compacted }
func (s *deletedStore) Revision() int64                      { return s.revision }
func (s *deletedStore) RevisionKeeping(int64) (int64, error) { return s.revision, nil }
func (*deletedStore) HistoryBytes() int64                    { return 900 }
func (*deletedStore) SizeBytes() int64                       { return 900 }

func TestLargeDeletionIsCompactedOnlyAfterWatchersHaveReadIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &deletedStore{revision: 7}
		m := spaceManager{Pilot: &Pilot{member: Member{
			Store: s, Quota: func() int64 { return 1000 },
			ShortOfDisk: func() bool { return false },
			Propose: func(_ context.Context, req *pb.InternalRaftRequest) error {
				s.compacted = req.Compaction.Revision
				return nil
			},
		}}}
		m.cfg.Autopilot = true
		deletedAt := time.Now()
		for m.compact(t.Context()); s.compacted != s.revision; m.compact(t.Context()) {
			if time.Since(deletedAt) > 2*space.WatchGrace {
				t.Fatal("the deletion was not compacted")
			}
			time.Sleep(checkInterval)
		}
		if age := time.Since(deletedAt); age < space.WatchGrace {
			t.Errorf("the deletion was compacted after %v", age)
		}
	})
}
