package member_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/testutil/membertest"
	"github.com/kvorum/kvorum/replica"
)

// TestPipeliningFollowsTheFeatureLevel sends three writes while the disk is stalled. At level 0,
// the last two must wait for the first.
func TestPipeliningFollowsTheFeatureLevel(t *testing.T) {
	for hold, wantQueued := range map[bool]int{true: 2, false: 0} {
		synctest.Test(t, func(t *testing.T) {
			var stalled atomic.Bool
			resume := make(chan struct{})
			s, err := membertest.Open(member.Config{
				FS: errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
					if op.Kind == errorfs.OpFileSyncData && stalled.Load() {
						<-resume
					}
					return nil
				})),
				DataDir: "data", Store: store.Options{Deterministic: true},
				Limits: replica.Limits{SegmentBytes: 64 << 10},
				Tuning: member.Tuning{HoldUpgrade: hold},
			})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			<-s.Ready()
			time.Sleep(time.Second) // fake time, for the proposals of the startup
			stalled.Store(true)
			var puts sync.WaitGroup
			for range 3 {
				puts.Go(func() {
					if _, err := s.Keys.Put(t.Context(),
						&pb.PutRequest{Key: []byte("k")}); err != nil {
						t.Error(err)
					}
				})
				time.Sleep(10 * time.Millisecond)
			}
			if got := s.Local.Engine.Status().Queued; got != wantQueued {
				t.Errorf("hold %t: %d writes are queued, want %d", hold, got, wantQueued)
			}
			close(resume)
			puts.Wait()
		})
	}
}
