package mvcc

import "testing"

// TestMergedOffsetIsChecked covers a header that would keep compacted revisions from being erased.
func TestMergedOffsetIsChecked(t *testing.T) {
	for merged, wantRebuilt := range map[int64]bool{-1: true, 0: false, 1: true} {
		rebuilt := false
		opts := Options{IndexBytes: 16 << 10, OnRebuild: func(error) { rebuilt = true }}
		s := openState(t, openDB(t), opts)
		putKeys(t, s, 0, 300)
		putKeys(t, s, 0, 300) // fills the disk queue, of which no compaction has freed anything
		spillAll(t, s)
		header := s.view.Disk
		header.Merged = merged
		b := s.db.NewBatch()
		must(t, header.Write(b), b.Commit())
		b.Close()

		s = openState(t, s.db, opts)
		if rebuilt != wantRebuilt || s.Keys() != 300 {
			t.Errorf("merged up to %d: rebuilt is %t, with %d keys", merged, rebuilt, s.Keys())
		}
	}
}
