package member_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica/group"
)

// TestSnapshotsAreOfOneRevision takes snapshots during writes. Each must have exactly the revisions
// up to its own.
func TestSnapshotsAreOfOneRevision(t *testing.T) {
	s, m := membertest.OpenFake(t)
	var writing sync.WaitGroup
	stop := make(chan struct{})
	started := make(chan struct{})
	writing.Go(func() {
		for i := 0; ; i++ {
			s.MustPut(t, fmt.Sprint("key", i%50), "value")
			if i == 100 {
				close(started)
			}
			select {
			case <-stop:
				return
			default:
			}
		}
	})
	<-started
	for range 5 {
		before := m.Store.Revision()
		_, r := s.SaveSnapshot(t)
		head, err := r.Head()
		if err != nil {
			t.Fatal(err)
		}
		next := int64(2)
		err = r.Revisions(func(rev etcdsnap.Revision) error {
			if rev.Main != next {
				return fmt.Errorf("revision %d, want %d", rev.Main, next)
			}
			next++
			return nil
		})
		// Each entry creates one revision, starting with revision 1 at entry 1.
		if err != nil || next-1 < before || head.ConsistentIndex != uint64(next-1) {
			t.Errorf("revisions up to %d at entry %d, %d were there before: %v", next-1,
				head.ConsistentIndex, before, err)
		}
	}
	close(stop)
	writing.Wait()
}

func TestSnapshotEndsWithItsContext(t *testing.T) {
	s, _ := membertest.OpenFake(t)
	s.MustPut(t, "a", "b")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Snapshots.Snapshot(ctx,
		func(*pb.SnapshotResponse) error { return nil }); !errors.Is(err,
		context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestANewMemberServesNoEmptySnapshot(t *testing.T) {
	leader, _ := membertest.OpenFake(t)
	// A member that joins has no position yet.
	s, _ := membertest.OpenFakeAt(t, group.Position{}, leader.Local.Members())
	err := s.Snapshots.Snapshot(t.Context(), func(*pb.SnapshotResponse) error {
		return errors.New("data was sent")
	})
	if !errors.Is(err, local.ErrJoining) {
		t.Errorf("got %v, want %v", err, local.ErrJoining)
	}
}
