package raftlog

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestRenamedSegmentsSurviveACleanup(t *testing.T) {
	fs, rename := vfs.NewMem(), false
	opts := testOptions(fs)
	opts.RenameSegments = func() bool { return rename }
	l := mustCreate(t, opts, Snapshot{})
	mustAppend(t, l, Batch{Entries: testEntries(1, 100, 1), Sync: true})
	first := l.segments[0].path
	rename = true
	mustAppend(t, l, Batch{Entries: testEntries(101, 200, 1), Sync: true})
	if err := errors.Join(l.Scrub(nil), l.Close(), fs.Link(renamedPath(first), first)); err != nil {
		t.Fatal(err)
	}
	mustClose(t, mustOpen(t, opts)) // the link is what a crash during the rename can leave

	names, _ := fs.List("log")
	names = slices.DeleteFunc(names, func(n string) bool { return !strings.HasSuffix(n, ".log") })
	if !slices.Equal(names, []string{segmentName(stubSeq)}) {
		t.Fatalf("a cleanup would delete %v", names)
	}
	if h, _ := decodeSegmentHeader(readAll(t, fs, "log/"+names[0])); h.version <= formatVersion {
		t.Errorf("an older release would not reject the stub %+v", h)
	}
	if err := fs.Remove("log/" + names[0]); err != nil {
		t.Fatal(err)
	}
	l = mustOpen(t, opts)
	defer mustClose(t, l)
	wantEntries(t, l, 1, 200, termIs(1))
}
