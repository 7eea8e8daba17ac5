package session

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
)

func TestCampaignCostsOneWriteAndOneLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newStore()
		s := opened(t, cluster, Config{})
		if _, err := s.Campaign(t.Context(), "l", []byte("a")); err != nil {
			t.Fatal(err)
		}
		if leases := cluster.leaseIDs(); len(cluster.events) != 1 || len(leases) != 1 {
			t.Errorf("the writes are %v, and the leases %v", cluster.events, leases)
		}
	})
}

func TestFailedCallDeletesTheKeyOfALostRequest(t *testing.T) {
	for _, f := range []fault{loseResponse, loseRequest, delayRequest} {
		synctest.Test(t, func(t *testing.T) {
			s, cluster := openFaulty(t, f)
			startCall(t, s, joinLock)()
			if f == delayRequest {
				cluster.deliver(t)
			}
			if queue := cluster.queue(); len(queue) > 0 {
				t.Errorf("fault %d: the queue is %v", f, queue)
			}
		})
	}
}

func TestLateRequestAfterTheReleaseLeavesNoKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster := openFaulty(t, delayRequest)
		for range 3 {
			mustLeave(t, mustLock(t, s))
		}
		cluster.deliver(t)
		cluster.wantLock(t, nil)
	})
}

func TestWatchForALateKeyKeepsLaterLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster := openFaulty(t, loseRequest)
		startCall(t, s, joinLock)()
		mustLock(t, s)
		cluster.wantLock(t, context.DeadlineExceeded)
	})
}

// crashedHolder returns the lease and the position of a process that has ended without a cleanup.
func crashedHolder(t *testing.T, cluster *store) (lease int64, _ *Turn) {
	s, err := open(t.Context(), cluster, Config{})
	if err != nil {
		t.Fatal(err)
	}
	turn, err := s.Queue(t.Context(), "l", nil)
	if err != nil {
		t.Fatal(err)
	}
	s.cancel(nil)
	s.running.Wait()
	return s.Lease(), turn
}

func TestRestartedProgramResumesItsLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newStore()
		lease, before := crashedHolder(t, cluster)
		s := opened(t, cluster, Config{Lease: lease})
		if after := mustLock(t, s); after.Token != before.Token {
			t.Errorf("token %d after the restart, and %d before", after.Token, before.Token)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := open(t.Context(), cluster, Config{Lease: lease}); !errors.Is(err, ErrNoLease) {
			t.Errorf("resuming a revoked lease: %v", err)
		}
	})
}

func TestResumedWaiterLeavesTheQueueWhenItGivesUp(t *testing.T) {
	for _, exposed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			cluster := newStore()
			holder := mustLock(t, opened(t, cluster, Config{}))
			lease, _ := crashedHolder(t, cluster)
			s := opened(t, cluster, Config{Lease: lease})
			s.exposed.Store(exposed)
			startCall(t, s, joinLock)()
			if queue := cluster.queue(); !slices.Equal(queue, []int64{holder.Token}) {
				t.Errorf("exposed %t: the queue is %v, want only %d", exposed, queue, holder.Token)
			}
		})
	}
}
