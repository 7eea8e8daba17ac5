package mvcc

import (
	"context"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/util/budget"
)

// interruptedContext calls interrupt at the first check for cancellation. A short range makes that
// check after it has selected its revisions, and before it reads their records.
type interruptedContext struct {
	context.Context
	interrupt func()
}

func (c interruptedContext) Err() error {
	c.interrupt()
	return c.Context.Err()
}

func TestRetriedRangeIsChargedOnce(t *testing.T) {
	const valueBytes = 100 << 10 // too large for the value cache
	s := openState(t, openDB(t), Options{})
	putMany(t, s, 1, valueBytes)
	// A response holds its value twice, so this is enough for one attempt, but not for two.
	memory := budget.New(3 * valueBytes).NewReservation(1)
	defer memory.Release()
	ctx := interruptedContext{
		Context: budget.NewContext(t.Context(), memory),
		interrupt: sync.OnceFunc(func() {
			putMany(t, s, 1, valueBytes)
			compactTo(t, s, s.Revision())
			pruneAll(t, s)
		}),
	}

	before := s.Revision()
	got, err := s.Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	must(t, err)
	if len(got.KVs) != 1 {
		t.Fatalf("got %d keys, want 1", len(got.KVs))
	}
	if revision := got.KVs[0].ModRevision; revision <= before {
		t.Errorf("got revision %d, so the range was not retried", revision)
	}
}
