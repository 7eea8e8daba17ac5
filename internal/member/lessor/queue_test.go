package lessor

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestRenewalsAreBatched(t *testing.T) {
	r := newRenewals()
	for id := range maxRenewals + 1 {
		if b, i := r.enqueue(int64(id)); i != id%maxRenewals || b.leases[i].ID != int64(id) {
			t.Fatalf("lease %d is at index %d", id, i)
		}
	}
	for _, size := range []int{maxRenewals, 1} {
		if len(r.wake) == 0 {
			t.Fatalf("no signal for the batch of %d", size)
		}
		<-r.wake
		if got := len(r.take().leases); got != size {
			t.Errorf("batch of %d, want %d", got, size)
		}
	}
	last, _ := r.enqueue(1)
	r.end()
	select {
	case <-last.done:
	default:
		t.Error("a batch still waits after the end")
	}
}

func TestResultOfAForwardedRenewal(t *testing.T) {
	results := func(ttl int64) *renewalBatch {
		return &renewalBatch{results: []*pb.LeaseCheckpoint{{Remaining_TTL: ttl}}}
	}
	for name, c := range map[string]struct {
		batch *renewalBatch
		cause error
		ttl   int64
		ok    bool
	}{
		"renewed":            {batch: results(60), ttl: 60, ok: true},
		"unknown lease":      {batch: results(0), ok: true},
		"abandoned":          {batch: results(60), cause: context.Canceled},
		"renew individually": {batch: results(renewIndividually)},
		"failed RPC":         {batch: &renewalBatch{}},
		"not forwarded":      {},
	} {
		r := PendingRenewal{batch: c.batch}
		if ttl, ok := r.End(c.cause); ttl != c.ttl || ok != c.ok {
			t.Errorf("%s: got %d, %t", name, ttl, ok)
		}
	}
}
