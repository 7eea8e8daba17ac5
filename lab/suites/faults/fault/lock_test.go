package fault

import (
	"context"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/api/etcd/v3lockpb"
	"github.com/kvorum/kvorum/lab/harness"
)

// TestFailedLockLeavesNoKey lets a Lock time out while its write waits for a quorum. The write is
// committed afterward, and must not keep the lock from another client.
func TestFailedLockLeavesNoKey(t *testing.T) {
	if *subjectFlag != "kvorum" {
		t.Skip("SKIPPED: etcd leaves the key")
	}
	b := startTrial(t, harness.Config{Size: 2})
	leader := b.Leader()
	follower, locks := b.Others(leader)[0], v3lockpb.NewLockClient(dial(leader))
	lock := func(lease int64, timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(b.Ctx, timeout)
		defer cancel()
		_, err := locks.Lock(ctx, &v3lockpb.LockRequest{Name: []byte("job"), Lease: lease})
		return err
	}
	lease, err := leader.Etcd().Grant(b.Ctx, 3600)
	must(t, err)
	b.Kill(follower)
	if lock(int64(lease.ID), 300*time.Millisecond) == nil {
		t.Fatal("the lock was granted without a quorum")
	}
	b.Start(follower)
	b.Until("another client gets the lock", func(context.Context) error {
		return lock(0, b.Poll.Attempt)
	})
}
