package keycmd

import (
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

func TestBatchOfLongKeysIsShorter(t *testing.T) {
	for keyBytes, want := range map[int]int{50: deleteBatchKeys, 100_000: 7, 1 << 20: 1} {
		kvs := slices.Repeat([]*mvccpb.KeyValue{{Key: make([]byte, keyBytes)}}, deleteBatchKeys+1)
		if got := batchLength(kvs); got != want {
			t.Errorf("%d keys of %d bytes, want %d", got, keyBytes, want)
		}
	}
}
