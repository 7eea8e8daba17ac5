package raftlog

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.etcd.io/raft/v3/raftpb"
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

func TestNoSegmentIsRenamedWithoutTheStub(t *testing.T) {
	fs := vfs.NewMem()
	opts := testOptions(errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if strings.Contains(op.Path, segmentName(stubSeq)) {
			return errorfs.ErrInjected
		}
		return nil
	})))
	opts.RenameSegments = func() bool { return true }
	l := mustCreate(t, opts, Snapshot{})
	defer mustClose(t, l)
	for first := uint64(1); len(l.segments) < 2; first += 100 {
		mustAppend(t, l, Batch{Entries: testEntries(first, first+99, 1), Sync: true})
	}
	for _, s := range l.segments {
		if strings.HasSuffix(s.path, renamedSuffix) {
			t.Errorf("release 0.4.0 would overlook %s", s.path)
		}
	}
}

func TestRenameSegmentsOfAClosedLog(t *testing.T) {
	fs := vfs.NewMem()
	opts := testOptions(fs)
	l := mustCreate(t, opts, Snapshot{})
	mustAppend(t, l, Batch{Entries: testEntries(1, 100, 1), Sync: true})
	mustClose(t, l)
	if err := errors.Join(RenameSegments(fs, "log"), RenameSegments(fs, "none")); err != nil {
		t.Fatal(err)
	}
	names, _ := fs.List("log")
	names = slices.DeleteFunc(names, func(n string) bool { return !strings.HasSuffix(n, ".log") })
	if !slices.Equal(names, []string{segmentName(stubSeq)}) {
		t.Fatalf("a cleanup would delete %v", names)
	}
	l = mustOpen(t, opts)
	defer mustClose(t, l)
	wantEntries(t, l, 1, 100, termIs(1))
}

func TestCopyFromBeforeTheRenameIsNotDiscarded(t *testing.T) {
	fs := vfs.NewMem()
	opts := testOptions(fs)
	l := mustCreate(t, opts, Snapshot{})
	first := l.segments[0].path
	mustClose(t, l)
	if err := vfs.Copy(fs, first, "backup"); err != nil {
		t.Fatal(err)
	}
	opts.RenameSegments = func() bool { return true }
	l = mustOpen(t, opts)
	mustAppend(t, l, Batch{Entries: testEntries(1, 1, 1), Sync: true})
	if err := errors.Join(l.Close(), vfs.Copy(fs, "backup", first)); err != nil {
		t.Fatal(err)
	}

	_, openErr := Open(opts)
	_, salvageErr := Salvage(opts, Snapshot{}, func(*raftpb.Entry) error { return nil })
	inspectErr := Inspect(fs, "log", func(Record) error { return nil })
	for _, err := range []error{openErr, salvageErr, inspectErr} {
		// Autopilot would replace a member whose log is corrupt.
		if !strings.Contains(fmt.Sprint(err), "different copies") || errors.Is(err, ErrDamaged) {
			t.Errorf("got %v", err)
		}
	}
	if err := fs.Remove(renamedPath(first)); err != nil {
		t.Fatal(err)
	}
	l = mustOpen(t, opts)
	defer mustClose(t, l)
	if last, _ := l.LastIndex(); last != 0 {
		t.Errorf("the restored log ends at entry %d", last)
	}
}
