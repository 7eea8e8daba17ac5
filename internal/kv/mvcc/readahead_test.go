package mvcc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/read"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// TestReadAhead checks Stream against Range on data that reaches every limit of a window.
func TestReadAhead(t *testing.T) {
	s := openState(t, openDB(t), Options{ValueCacheBytes: 4096})
	putAll := func(prefix string, keys, valueBytes int) {
		write(t, s, func(w *Writer) {
			for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(keys) {
				key := fmt.Appendf(nil, "%s%04d", prefix, i)
				w.Put(key, bytes.Repeat(key, valueBytes/len(key)), 0)
			}
		})
	}
	putAll("a", 150, read.WindowBytes/64)
	putAll("b", read.WindowMatches+10, 10)
	putAll("c", 2, 2*read.MaxReadAheadBytes)
	beforeShrinking := s.Revision()
	putAll("a", 80, 5)

	for name, c := range map[string]struct {
		revision, limitBytes int64
		order                pb.RangeRequest_SortOrder
		readsAhead           bool
	}{
		"current":           {0, 1 << 30, pb.RangeRequest_NONE, true},
		"descending":        {0, 1 << 30, pb.RangeRequest_DESCEND, true},
		"larger old values": {beforeShrinking, 1 << 30, pb.RangeRequest_NONE, true},
		"little memory":     {0, 4 * read.WindowBytes, pb.RangeRequest_NONE, false},
	} {
		t.Run(name, func(t *testing.T) {
			req := &pb.RangeRequest{
				Key: []byte("a"), RangeEnd: []byte("d"), Revision: c.revision, SortOrder: c.order,
			}
			all, err := s.Range(t.Context(), req)
			if err != nil {
				t.Fatal(err)
			}
			want, responses := all.KVs, budget.New(c.limitBytes)
			memory := responses.NewReservation(1)
			ctx, cancel := context.WithCancel(budget.NewContext(t.Context(), memory))
			defer cancel()
			err = s.Stream(ctx, req, 1000, func(chunk *Result, last bool) error {
				for _, kv := range chunk.KVs {
					if !proto.Equal(kv, want[0]) {
						return fmt.Errorf("wrong pair for key %s", want[0].Key)
					}
					want = want[1:]
				}
				// Without the two windows, only the largest value is charged.
				if used := responses.Used(); used > 2*read.WindowBytes != c.readsAhead && !last {
					return fmt.Errorf("%d bytes are charged", used)
				}
				return nil
			})
			if err != nil || len(want) > 0 {
				t.Errorf("%d pairs are missing: %v", len(want), err)
			}
			err = s.Stream(ctx, req, 1000, func(*Result, bool) error { cancel(); return nil })
			memory.Release()
			if !errors.Is(err, context.Canceled) || responses.Used() != 0 {
				t.Errorf("after a cancellation: %v, and %d bytes in use", err, responses.Used())
			}
		})
	}
}

// TestLargeReadsBypassTheBlockCache also covers wide scans: the small index makes the parts small.
func TestLargeReadsBypassTheBlockCache(t *testing.T) {
	db := openDB(t)
	s := openState(t, db, Options{ValueCacheBytes: 4096, IndexBytes: 64 << 10})
	const keys = 8000
	for chunk := range slices.Chunk(rand.New(rand.NewPCG(1, 2)).Perm(keys), 1500) {
		must(t, db.Flush()) // the last chunk stays in the memtable
		write(t, s, func(w *Writer) {
			for _, i := range chunk {
				key := fmt.Appendf(nil, "%04d", i)
				w.Put(key, bytes.Repeat(key, 50), 0)
			}
		})
	}
	req := &pb.RangeRequest{Key: []byte("0"), RangeEnd: []byte("a")}
	responses := budget.New(1 << 30)
	memory := responses.NewReservation(1)
	ctx := budget.NewContext(t.Context(), memory)
	cacheUses := func(cacheBytes int64) int64 {
		db.SetCacheBytes(cacheBytes)
		before := pebbledb.Unwrap(db).Metrics().BlockCache
		all, err := s.Range(ctx, req)
		must(t, err)
		n := 0
		var peakBytes int64
		must(t, s.Stream(ctx, req, 1000, func(chunk *Result, _ bool) error {
			peakBytes = max(peakBytes, responses.Used())
			for _, kv := range chunk.KVs {
				want := bytes.Repeat(fmt.Appendf(nil, "%04d", n), 50)
				if !bytes.Equal(kv.Value, want) || !proto.Equal(kv, all.KVs[n]) {
					return fmt.Errorf("pair %d is %v, and %v in a range", n, kv, all.KVs[n])
				}
				n++
			}
			return nil
		}))
		memory.Release()
		if n != keys || peakBytes < 8*read.WindowBytes || responses.Used() != 0 {
			t.Errorf("%d keys took %d bytes, and %d remain", n, peakBytes, responses.Used())
		}
		after := pebbledb.Unwrap(db).Metrics().BlockCache
		return after.Hits + after.Misses - before.Hits - before.Misses
	}
	if small, large := cacheUses(4096), cacheUses(1<<30); small > large/4 {
		t.Errorf("a small block cache was used %d times, and a large one %d times", small, large)
	}
}
