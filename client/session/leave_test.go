package session

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
)

// delayingStore holds back deletions, like a paused member.
type delayingStore struct {
	*store
	mu      sync.Mutex
	limit   int // how many deletions to hold back
	delayed []*pb.TxnRequest
}

func (s *delayingStore) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Success[0].GetRequestDeleteRange() != nil && len(s.delayed) < s.limit {
		s.delayed = append(s.delayed, r)
		return nil, client.ErrUnknown
	}
	return s.store.Txn(ctx, r)
}

func (s *delayingStore) resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = 0
}

// TestCleanupOutlastsTheCall rejects deletions until a canceled Lock has returned. Its key must
// not block the next client, whether or not the creation of the key was acknowledged.
func TestCleanupOutlastsTheCall(t *testing.T) {
	for _, unknown := range []int{0, 3} {
		synctest.Test(t, func(t *testing.T) {
			cluster := &delayingStore{store: newStore(), limit: 1 << 20}
			other := opened(t, cluster.store, Config{})
			holder, err1 := other.Lock(t.Context(), "l")
			s, err2 := open(t.Context(), cluster, Config{})
			if err := errors.Join(err1, err2); err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			cluster.unknown = unknown
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if _, err := s.Lock(ctx, "l"); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatal(err)
			}
			cluster.resume()
			ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			err1 = holder.Leave(ctx)
			_, err2 = other.Lock(ctx, "l")
			if err := errors.Join(err1, err2); err != nil {
				t.Errorf("%d unknown outcomes: %v", unknown, err)
			}
		})
	}
}

// TestLateDeletionKeepsTheNextLock applies the cleanup of a canceled Lock only after the session
// has acquired the lock with another call.
func TestLateDeletionKeepsTheNextLock(t *testing.T) {
	for name, limit := range map[string]int{"cleanup is retried": 1, "cleanup fails": 1 << 20} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testLateDeletion(t, limit) })
		})
	}
}

func testLateDeletion(t *testing.T, limit int) {
	cluster := &delayingStore{store: newStore(), limit: limit}
	holder, err := opened(t, cluster.store, Config{}).Lock(t.Context(), "l")
	if err != nil {
		t.Fatal(err)
	}
	s, err := open(t.Context(), cluster, Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, err := s.Lock(ctx, "l"); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
	cluster.resume()
	if err := holder.Leave(t.Context()); err != nil {
		t.Fatal(err)
	}
	turn, err := s.Lock(t.Context(), "l")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := cluster.Txn(t.Context(), cluster.delayed[0]); err != nil {
		t.Fatal(err)
	}
	if err := turn.Wait(t.Context(), nil); err != nil {
		t.Errorf("the session lost the lock: %v", err)
	}
}

func TestSessionCompletesACanceledLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := &delayingStore{store: newStore(), limit: 1}
		s, err := open(t.Context(), cluster, Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		ctx, cancel := context.WithCancel(t.Context())
		lock, err := s.Lock(ctx, "l")
		if cancel(); err != nil {
			t.Fatal(err)
		}
		if err := lock.Leave(ctx); !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		if _, err := lockWithinAMinute(t, opened(t, cluster.store, Config{}), "l"); err != nil {
			t.Errorf("the lock was not released: %v", err)
		}
	})
}

func TestExclusiveLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newStore()
		s, other := opened(t, cluster, Config{}), opened(t, cluster, Config{})
		lock := func(s *Session, name string, want error) *Turn {
			t.Helper()
			turn, err := lockWithinAMinute(t, s, name)
			if !errors.Is(err, want) {
				t.Fatalf("lock %s: %v, want %v", name, err, want)
			}
			return turn
		}
		leave := func(turn *Turn) {
			if err := turn.Leave(t.Context()); err != nil {
				t.Error(err)
			}
		}
		held := lock(other, "l", nil)
		lock(s, "l", context.DeadlineExceeded)
		leave(held)
		first := lock(s, "l", nil)
		lock(s, "unrelated", nil)
		time.AfterFunc(time.Second, func() { leave(first) })
		if second := lock(s, "l", nil); second.Token <= first.Token {
			t.Errorf("token %d follows %d", second.Token, first.Token)
		}
		leave(first) // must not affect the second holder
		lock(s, "l", context.DeadlineExceeded)
		lock(other, "l", context.DeadlineExceeded)
	})
}

func lockWithinAMinute(t *testing.T, s *Session, name string) (*Turn, error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return s.Lock(ctx, name)
}

func TestCanceledLockLeavesAfterAnEarlierKeyWasDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newStore()
		s := opened(t, cluster, Config{})
		lost, err := s.Lock(t.Context(), "l")
		if err != nil {
			t.Fatal(err)
		}
		deletion := &pb.TxnRequest{Success: []*pb.RequestOp{deleteOp(lost.Key)}}
		_, err1 := cluster.Txn(t.Context(), deletion)
		_, err2 := opened(t, cluster, Config{}).Lock(t.Context(), "l")
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := s.Lock(ctx, "l"); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		if cluster.find(lost.Key) >= 0 {
			t.Error("the key of the canceled Lock is still queued")
		}
	})
}
