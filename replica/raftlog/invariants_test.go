package raftlog

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/assert"
)

func TestMain(m *testing.M) {
	assert.Enable()
	os.Exit(m.Run())
}

// Each case starts with a log of several segments whose last write is not synced.
func TestBrokenInvariantsAreReported(t *testing.T) {
	for want, breakIt := range map[string]func(l *Log) error{
		"before its successor is created": func(l *Log) error {
			return l.addSegment(l.pendingCheckpoint(), 0)
		},
		"before a mark is written": (*Log).writeMark,
		"before a segment is removed": func(l *Log) error {
			l.lowSeq++
			return l.dropSegments()
		},
		"and an end record fit": func(l *Log) error {
			l.buf = make([]byte, l.current().sizeBytes-l.current().usedBytes)
			return l.flush(true)
		},
		"or a later one": func(l *Log) error {
			l.lowSeq++
			return l.TruncateBelow(2)
		},
		"lies after": func(l *Log) error {
			l.table.locs[5] = l.table.locs[4]
			return l.TruncateBelow(2)
		},
		"the cache has entry": func(l *Log) error {
			l.table.recent[0] = testEntry(1, 1, "")
			l.table.assertValid(l.lowSeq, l.current().seq)
			return nil
		},
		"matches the state": func(l *Log) error {
			l.pending = []change{{typ: typeEntry, entry: testEntry(99, 1, "")}}
			l.publish()
			return nil
		},
	} {
		t.Run(want, func(t *testing.T) {
			l := mustCreate(t, testOptions(vfs.NewMem()), Snapshot{})
			mustAppend(t, l, Batch{Entries: testEntries(1, 50, 1)})
			defer func() {
				err, _ := recover().(error)
				if !errors.Is(err, assert.ErrBroken) || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v", err)
				}
			}()
			t.Errorf("returned %v", breakIt(l))
		})
	}
}

func TestBrokenInvariantIsNotBlamedOnTheDisk(t *testing.T) {
	l := mustCreate(t, testOptions(vfs.NewMem()), Snapshot{})
	_ = l.fail("append", assert.ErrBroken)
	err := l.Append(Batch{Entries: testEntries(1, 1, 1)})
	if !errors.Is(err, ErrBroken) || strings.Contains(err.Error(), "disk") {
		t.Errorf("got %v", err)
	}
}
