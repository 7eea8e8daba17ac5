package raftlog

import (
	"context"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/replica/group"
)

func TestScrubFindsWhatWouldFailOpen(t *testing.T) {
	fs, l, _ := smallLog(t)
	defer l.Close()
	for _, s := range l.segments {
		b := readAll(t, fs, s.path)
		for at := range b {
			b[at] ^= 1
			writeAll(t, fs, s.path, b)
			all := fs.CrashClone(vfs.CrashCloneCfg{})
			opened := Inspect(all, "log", func(Record) error { return nil })
			err := l.Scrub(nil)
			if opened != nil && checkRejection(err, ErrDamaged, s.path) != nil {
				t.Fatalf("byte %d of %d: the scrub returned %v, and Open %v", at, s.usedBytes, err,
					opened)
			}
			b[at] ^= 1
		}
		writeAll(t, fs, s.path, b)
	}
	if err := l.Scrub(nil); err != nil {
		t.Error(err)
	}
	mustAppend(t, l, Batch{Entries: testEntries(70, 71, 3), Sync: true})
}

func TestScrubRaisesNoFalseAlarm(t *testing.T) {
	_, l, _ := smallLog(t)
	defer l.Close()
	err := l.Scrub(func(int) error { return context.Canceled })
	if !errors.Is(err, context.Canceled) || errors.Is(err, ErrDamaged) {
		t.Errorf("a canceled scrub returned %v", err)
	}
	last := uint64(69)
	if err := l.Scrub(func(int) error { // drops the segments that the scrub has yet to read
		mustAppend(t, l, Batch{
			HardState: testHardState(3, 3, last+90), Entries: testEntries(last+1, last+90, 3),
			Sync: true,
		})
		last += 90
		return l.TruncateBelow(group.Index(last))
	}); err != nil {
		t.Errorf("a scrub during a truncation returned %v", err)
	}
}

func TestLastTruncated(t *testing.T) {
	fs, l, _ := smallLog(t)
	first, _ := l.FirstIndex()
	mustClose(t, l)
	if got := LastTruncated(fs, "log"); got == 0 || uint64(got) >= first {
		t.Errorf("got %d for a log that starts at entry %d", got, first)
	}
}
