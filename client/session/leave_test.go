package session

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
)

// delayingStore holds back deletions, like a paused member.
type delayingStore struct {
	*store
	limit   int // how many deletions to hold back
	delayed []*pb.TxnRequest
}

func (s *delayingStore) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if r.Success[0].GetRequestDeleteRange() != nil && len(s.delayed) < s.limit {
		s.delayed = append(s.delayed, r)
		return nil, client.ErrUnknown
	}
	return s.store.Txn(ctx, r)
}

// TestR21LateDeletionKeepsTheNextLock applies the cleanup of a canceled Lock only after the session
// has acquired the lock with another call.
func TestR21LateDeletionKeepsTheNextLock(t *testing.T) {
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
	cluster.limit = 0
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
