package mvcc

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// TestCrashDuringMerge crashes after each batch of a merge. The restart must find the inputs or the
// output, delete what the header does not list, and serve the same keys without a rebuild.
func TestCrashDuringMerge(t *testing.T) {
	fs := vfs.NewCrashableMem()
	db := openDBIn(t, fs)
	b := db.NewBatch()
	must(t, Create(b), b.Commit(), b.Close())
	opts := Options{
		IndexBytes: 64 << 10, Verify: true,
		OnRebuild: func(cause error) { t.Errorf("the index was rebuilt: %v", cause) },
	}
	s := openState(t, db, opts)
	job := startFirstMerge(t, s)
	oldRuns := listedRuns(s)
	want := allKeys(t, s)

	crash := func() pebbledb.DB { return openDBIn(t, fs.CrashClone(vfs.CrashCloneCfg{})) }
	expectRecovery := func(crashed pebbledb.DB, wantRuns []uint64) {
		t.Helper()
		restarted := openState(t, crashed, opts)
		if got := listedRuns(restarted); !slices.Equal(got, wantRuns) {
			t.Fatalf("the header lists the runs %v, want %v", got, wantRuns)
		}
		if got := storedRuns(t, crashed); !slices.Equal(got, wantRuns) {
			t.Fatalf("the database has the runs %v, want %v", got, wantRuns)
		}
		if allKeys(t, restarted) != want {
			t.Fatal("the keys differ after the restart")
		}
		spillAll(t, restarted)
		if len(listedRuns(restarted)) >= len(oldRuns) {
			t.Fatal("the merge was not repeated")
		}
		if allKeys(t, restarted) != want {
			t.Fatal("the keys differ after the repeated merge")
		}
	}

	var output *keyrun.Run
	partialOutputs := 0
	for output == nil {
		var err error
		output, err = s.stepMerge(job)
		must(t, err, db.Flush())
		crashed := crash()
		_, err = keyrun.Open(crashed.Reader, job.run.ID())
		if output != nil {
			must(t, err) // the output is complete, but the header does not list it
		}
		hasPages := slices.Contains(storedRuns(t, crashed), job.run.ID())
		if hasPages && errors.Is(err, keyrun.ErrMissing) {
			partialOutputs++
		}
		expectRecovery(crashed, oldRuns)
	}
	if partialOutputs < 2 {
		t.Errorf("only %d crashes left a part of the output", partialOutputs)
	}

	must(t, s.finishMerge(job, output))
	expectRecovery(crash(), oldRuns) // the new header was not flushed
	must(t, db.Flush())
	expectRecovery(crash(), slices.Concat(oldRuns[:job.first], []uint64{output.ID}))
}

// openDBIn opens the database in fs without a write-ahead log, as the store does.
func openDBIn(t *testing.T, fs vfs.FS) pebbledb.DB {
	db, err := pebbledb.Open("db", &pebble.Options{FS: fs, DisableWAL: true, Logger: quiet{t}}, nil)
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	return db
}

// startFirstMerge writes keys until a merge is due, and starts it without taking a step.
func startFirstMerge(t *testing.T, s *State) *mergeJob {
	for keys := 0; s.nextStepLocked(keepSmall) != advanceMerge; {
		worked, err := s.Spill()
		must(t, err)
		if !worked {
			putKeys(t, s, keys, keys+10)
			keys += 10
		}
	}
	must(t, s.startMergeIfDue(keepSmall))
	return s.work.merges[0]
}

// listedRuns returns the IDs of the runs that s reads.
func listedRuns(s *State) (ids []uint64) {
	for _, r := range s.view.Disk.Runs {
		ids = append(ids, r.ID)
	}
	return ids
}

// storedRuns returns the IDs of the complete and the unfinished runs in db, in ascending order.
func storedRuns(t *testing.T, db pebbledb.DB) []uint64 {
	ids, err := keyrun.List(db.Reader)
	must(t, err)
	slices.Sort(ids)
	return ids
}

// allKeys returns every key-value pair as text.
func allKeys(t *testing.T, s *State) string {
	r, err := s.Range(t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	must(t, err)
	return fmt.Sprint(r.Count, r.KVs)
}
