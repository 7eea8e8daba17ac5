package store

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

func TestFlushesSkipUselessCompression(t *testing.T) {
	o := testOptions(vfs.NewMem()).withDefaults()
	o.Deterministic, o.MemTableBytes = true, 4<<20
	db, err := o.openPebble(dbName(1), createNew, o.newDiskMonitor())
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	zeros, random := make([]byte, 2*minSampleBytes), make([]byte, 2*minSampleBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	var got string // "c" for each flush that shrank its value, and "-" for the others
	flush := func(value []byte) {
		before := pebbledb.Unwrap(db).Metrics().Levels[0].TableBytesFlushed
		if err := db.Set([]byte("key"+got), value); err != nil {
			t.Fatal(err)
		}
		if err := db.Flush(); err != nil {
			t.Fatal(err)
		}
		if pebbledb.Unwrap(db).Metrics().Levels[0].TableBytesFlushed-before < uint64(len(value)) {
			got += "c"
		} else {
			got += "-"
		}
	}
	flush(random[:100]) // too small to count
	flush(zeros)
	flush(random)
	for range uncompressedFlushes + 2 {
		flush(zeros)
	}
	if want := "-c-" + strings.Repeat("-", uncompressedFlushes) + "cc"; got != want {
		t.Errorf("got the flushes %q, want %q", got, want)
	}
}
