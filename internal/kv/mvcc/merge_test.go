package mvcc

import "testing"

// TestMergeKeepsUpWithABulkLoad checks that writes pay for merging without pauses, and that a
// Writer's lock does not hold that merging up.
func TestMergeKeepsUpWithABulkLoad(t *testing.T) {
	s := openState(t, openDB(t), Options{IndexBytes: 64 << 10})
	spill := func() bool {
		worked, err := s.Spill()
		must(t, err)
		return worked
	}
	// The merge of the second level is longer than the largest debt.
	isLong := func() bool {
		return len(s.work.merges) == 1 && s.work.merges[0].first == 0 &&
			s.disk.runs[0].SizeBytes > s.limits().layerBytes
	}
	keys := 0
	for !isLong() {
		if !spill() {
			putKeys(t, s, keys, keys+10)
			keys += 10
		}
	}
	for _, urgent := s.SpillDue(); urgent; _, urgent = s.SpillDue() {
		spill()
	}
	if !isLong() {
		t.Fatal("the merge has never paused")
	}
	putKeys(t, s, keys, keys+20)
	if _, urgent := s.SpillDue(); !urgent {
		t.Fatal("the merge pauses despite new writes")
	}

	b := s.db.NewBatch()
	defer b.Close()
	w := s.Begin(b)
	must(t, s.mergeRuns())
	must(t, w.Commit())
	if due, urgent := s.SpillDue(); !due || urgent {
		t.Errorf("after a merge beside a Writer: due %t, urgent %t", due, urgent)
	}
}
