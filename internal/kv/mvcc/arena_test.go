package mvcc

import (
	"bytes"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/util/arena"
)

func TestCacheOutlivesTheArenaOfAList(t *testing.T) {
	const keys, valueBytes = 100, 200
	s := openState(t, openDB(t), Options{})
	putMany(t, s, keys, valueBytes)
	s.DropValueCache()
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}

	borrowed, err := s.Range(arena.With(t.Context(), new(arena.Arena)), all)
	must(t, err)
	for _, kv := range borrowed.KVs {
		copy(kv.Value, "the value of another response")
	}

	if used, _ := s.ValueCache(); used < keys*valueBytes {
		t.Errorf("the list cached only %d bytes", used)
	}
	again, err := s.Range(t.Context(), all)
	must(t, err)
	for _, kv := range again.KVs {
		if !bytes.Equal(kv.Value, make([]byte, valueBytes)) {
			t.Fatalf("%s has the value %q", kv.Key, kv.Value)
		}
	}
}
