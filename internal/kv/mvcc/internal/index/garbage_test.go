package index

import (
	"testing"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
)

// TestGarbageCountsOnce checks that the bytes freed by a compaction do not depend on when the queue
// was drained, even if draining released its blocks.
func TestGarbageCountsOnce(t *testing.T) {
	for _, n := range []int{1, garbageBlock, garbageBlock + 1, 3*garbageBlock - 1} {
		pruned, kept := &Garbage{}, &Garbage{}
		var at int64
		for range 4 {
			for _, g := range []*Garbage{pruned, kept} {
				for i := range n {
					g.add(GarbageItem{at: at + int64(i), Main: at + int64(i), Key: "key"})
				}
			}
			at += int64(n)
			want := int64(n) * int64(len("key")+record.OverheadBytes)
			if got := pruned.Compact(at - 1); got != want {
				t.Errorf("%d records a round, pruned: %d bytes freed, want %d", n, got, want)
			}
			if got := kept.Compact(at - 1); got != want {
				t.Errorf("%d records a round: %d bytes freed, want %d", n, got, want)
			}
			removed := 0
			for {
				d, ok := pruned.Next(at - 1)
				if !ok {
					break
				}
				removed++
				if d.Key != "key" {
					t.Fatalf("record %d has key %q", removed, d.Key)
				}
			}
			if removed != n || pruned.Pending(at-1) || len(pruned.blocks) > 0 {
				t.Errorf("%d records a round: %d removed, %d blocks held", n, removed,
					len(pruned.blocks))
			}
		}
		if pruned.Compact(at) != 0 || kept.Compact(at) != 0 {
			t.Error("bytes were freed twice")
		}
	}
}
