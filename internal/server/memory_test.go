package server

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/util/budget"
)

func TestMemoryPressureRejectsOnlyGrowth(t *testing.T) {
	s, _ := newTestServer(t)
	s.mustPut(t, "a", "1")
	const many = 1001
	for i := range many {
		s.mustPut(t, fmt.Sprintf("k%04d", i), "1")
	}
	used := int64(budget.MinBytes)
	s.cfg.ProcessMemory = func() int64 { return used }
	s.memory = budget.NewGovernor(budget.LimitsFor(budget.MinBytes, 0))
	for range budget.Rejecting {
		s.updatePressure()
	}
	txn := func(op *pb.RequestOp) *pb.TxnRequest {
		return &pb.TxnRequest{Success: []*pb.RequestOp{op}}
	}
	put := func(key string) *pb.RequestOp {
		return &pb.RequestOp{
			Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key)}},
		}
	}
	del := &pb.DeleteRangeRequest{Key: []byte("a")}
	all := &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
	for _, c := range []struct {
		req  proto.Message
		want error
	}{
		{&pb.PutRequest{Key: []byte("b")}, budget.ErrOutOfMemory},
		{txn(put("b")), budget.ErrOutOfMemory},
		{&pb.LeaseGrantRequest{TTL: 60}, budget.ErrOutOfMemory},
		{&pb.RangeRequest{Key: []byte("a"), Serializable: true}, nil},
		{del, nil},
		{
			txn(&pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: del}}),
			nil,
		},
		{
			txn(&pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: all}}),
			budget.ErrDeleteTooLarge,
		},
		{all, budget.ErrDeleteTooLarge},
		{&pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("k0500")}, nil},
		{all, nil},
		{txn(put(kubernetesCompactionKey)), nil},
		{&pb.CompactionRequest{Revision: 2}, nil},
	} {
		_, err := s.Wait(t.Context(), s.Begin(auth.Caller{}, c.req, nil))
		if !errors.Is(err, c.want) {
			t.Errorf("%T %v: got %v, want %v", c.req, c.req, err, c.want)
		}
	}
	if keys := s.store.Keys(); keys != 1 {
		t.Errorf("the store has %d keys, want only %s", keys, kubernetesCompactionKey)
	}
	used = 0
	s.updatePressure()
	s.mustPut(t, "b", "1")
}

func TestValueCacheFollowsTheWorkingSet(t *testing.T) {
	s, _ := newTestServer(t)
	s.hub = watch.NewHub(s.store, s.watchOptions())
	var caches cacheSizes
	s.resizeCaches(&caches, budget.Normal)
	const keys, valueBytes = 1000, 4000
	for i := range keys {
		s.mustPut(t, fmt.Sprintf("k%04d", i), strings.Repeat("x", valueBytes))
	}
	cachedAfter := func(p budget.Pressure) int64 {
		for range 2 {
			req := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
			if _, err := s.store.Range(t.Context(), req); err != nil {
				t.Fatal(err)
			}
		}
		cached := s.store.MemoryUse().ValueCache
		s.resizeCaches(&caches, p)
		return cached
	}
	written, read := cachedAfter(budget.Normal), cachedAfter(budget.Shrinking)
	if shrunk := s.store.MemoryUse().ValueCache; written > minCacheBytes ||
		read < keys*valueBytes || shrunk > minCacheBytes {
		t.Errorf("the cache holds %d bytes after writes, %d after misses, and %d under pressure",
			written, read, shrunk)
	}
	if cachedAfter(budget.Rejecting); s.store.MemoryUse().ValueCache != 0 {
		t.Error("the cache is not empty while writes are rejected")
	}
}
