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
			s.view.Disk.Runs[0].SizeBytes > s.limits().LayerBytes
	}
	keys := 0
	for !isLong() {
		if !spill() {
			putKeys(t, s, keys, keys+10)
			keys += 10
		}
	}
	for s.SpillDue() == Urgent {
		spill()
	}
	if !isLong() {
		t.Fatal("the merge has never paused")
	}
	putKeys(t, s, keys, keys+20)
	if s.SpillDue() != Urgent {
		t.Fatal("the merge pauses despite new writes")
	}

	b := s.db.NewBatch()
	defer b.Close()
	w := s.Begin(b)
	must(t, s.mergeRuns())
	must(t, w.Commit())
	if urgency := s.SpillDue(); urgency != Due {
		t.Errorf("after a merge beside a Writer: urgency %d", urgency)
	}
}
