package raftlog

import (
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// TestInterruptedSyncs checks that a sync interrupted by a signal is retried instead of breaking
// the log (R6), and that acknowledged entries are durable.
func TestInterruptedSyncs(t *testing.T) {
	calls := 0
	interrupt := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData {
			calls++
			if calls%3 != 0 {
				return syscall.EINTR
			}
		}
		return nil
	})
	fs := vfs.NewCrashableMem()
	l := mustCreate(t, testOptions(errorfs.Wrap(fs, interrupt)), Snapshot{})
	mustAppend(t, l, Batch{Entries: testEntries(1, 40, 1), Sync: true})
	if calls == 0 || calls%3 != 0 {
		t.Errorf("%d sync calls, want a positive multiple of 3", calls)
	}
	after := mustOpen(t, testOptions(fs.CrashClone(vfs.CrashCloneCfg{})))
	wantEntries(t, after, 1, 40, termIs(1))
	mustClose(t, after)
	mustClose(t, l)
}
