package session

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// TestExclusiveLocksAreFair queues five callers behind a holder that locks again at once. One of
// them gives up.
func TestExclusiveLocksAreFair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := opened(t, newStore(), Config{})
		var order []int // guarded by the lock
		visit := func(ctx context.Context, caller int) {
			if lock, err := s.Lock(ctx, "l"); err == nil {
				order = append(order, caller)
				mustLeave(t, lock)
			}
		}
		holder := mustLock(t, s)
		impatient, giveUp := context.WithCancel(t.Context())
		var callers sync.WaitGroup
		for caller := range 5 {
			ctx := t.Context()
			if caller == 2 {
				ctx = impatient
			}
			callers.Go(func() { visit(ctx, caller) })
			synctest.Wait()
		}
		giveUp()
		synctest.Wait()
		mustLeave(t, holder)
		visit(t.Context(), 5)
		callers.Wait()
		if want := []int{0, 1, 3, 4, 5}; !slices.Equal(order, want) || len(s.local.callers) > 0 {
			t.Errorf("order %v, want %v; still queued: %v", order, want, s.local.callers)
		}
	})
}

func TestHolderThatLostItsKeyLocksAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newStore()
		s := opened(t, cluster, Config{})
		lost := mustLock(t, s)
		_, err := cluster.Txn(t.Context(), &pb.TxnRequest{
			Compare: []*pb.Compare{createdAt(lost.Key, lost.Token)},
			Success: []*pb.RequestOp{deleteOp(lost.Key)},
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := lost.Hold(t.Context()); !errors.Is(err, ErrDeleted) {
			t.Fatal(err)
		}
		if _, err := lockWithinAMinute(t, s, "l"); err != nil {
			t.Error(err)
		}
	})
}
