package mvcc

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// TestLargeValuesCountAsSeveralMisses checks that reads of few large values can grow the caches.
func TestLargeValuesCountAsSeveralMisses(t *testing.T) {
	const blocks = 12
	s := openState(t, openDB(t), Options{})
	write(t, s, func(w *Writer) { w.Put([]byte("k"), make([]byte, blocks*pebbledb.BlockBytes), 0) })
	_, err := s.Range(t.Context(), &pb.RangeRequest{Key: []byte("k")})
	if _, misses := s.ValueCache(); err != nil || misses < blocks {
		t.Errorf("%d misses, %v", misses, err)
	}
}

// TestSeveralReaders checks that every part of a range is read, and that none hides an error.
func TestSeveralReaders(t *testing.T) {
	const keys = 3*index.RecordsPerReader + 2
	s := openState(t, openDB(t), Options{Readers: 3, ValueCacheBytes: 1})
	write(t, s, func(w *Writer) {
		for _, i := range rand.New(rand.NewPCG(1, 1)).Perm(keys) {
			key := fmt.Appendf(nil, "%03d", i)
			w.Put(key, key, 0)
		}
	})
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
	r, err := s.Range(t.Context(), all)
	if _, misses := s.ValueCache(); err != nil || len(r.KVs) != keys || misses != keys {
		t.Fatalf("%d misses, %v", misses, err)
	}
	for i, kv := range r.KVs {
		if !bytes.Equal(kv.Value, fmt.Appendf(nil, "%03d", i)) {
			t.Errorf("pair %d is %v", i, kv)
		}
	}
	last := record.AppendKey(nil, Revision{Main: 2, Sub: keys - 1})
	if err := s.db.Set(last, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Range(t.Context(), all); !errors.Is(err, ErrMalformed) {
		t.Errorf("with a malformed record: %v", err)
	}
}
