package raftlog

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestBufferShrinksAfterABurst(t *testing.T) {
	const burst = 1000
	opts := testOptions(vfs.NewMem())
	opts.SegmentSizeBytes = 1 << 20
	l := mustCreate(t, opts, Snapshot{})
	defer mustClose(t, l)
	mustAppend(t, l, Batch{HardState: testHardState(1, 1, 0), Entries: testEntries(1, burst, 1)})
	grown := cap(l.buf)
	for i := uint64(burst + 1); i <= burst+writesPerBuf; i++ {
		mustAppend(t, l, Batch{Entries: testEntries(i, i, 1)})
	}
	if cap(l.buf) >= grown/10 {
		t.Errorf("the buffer has %d bytes, and had %d after the burst", cap(l.buf), grown)
	}
}
