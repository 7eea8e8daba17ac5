package store

import (
	"context"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestCancelQueuedCompaction cancels a manual compaction that Pebble has chosen to run next.
func TestCancelQueuedCompaction(t *testing.T) {
	scheduler := newCompactionScheduler(func() {})
	opts := &pebble.Options{FS: vfs.NewMem(), DisableAutomaticCompactions: true}
	opts.Experimental.CompactionScheduler = scheduler
	db, err := pebble.Open("", opts)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := errors.Join(db.Set([]byte("k"), nil, nil), db.Flush()); err != nil {
		t.Fatal(err)
	}
	_, running := scheduler.TrySchedule() // occupies the only slot
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	from, to := []byte("a"), []byte("z")
	if err := db.Compact(canceled, from, to, false); !errors.Is(err, context.Canceled) {
		t.Fatalf("the canceled compaction: %v", err)
	}
	running.Done()
	err = db.Compact(t.Context(), from, to, false)
	if tables := db.Metrics().Levels[0].TablesCount; err != nil || tables != 0 {
		t.Errorf("the next compaction left %d tables in level 0: %v", tables, err)
	}
}
