package raftlog

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

var errTestIO = errors.New("injected I/O error")

// faultyFile is a file whose reads and Close report the given errors.
type faultyFile struct {
	vfs.File
	missing           int // bytes that each read leaves out of its count
	readErr, closeErr error
}

func (f faultyFile) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(b, offset)
	if err != nil {
		return n, err
	}
	return n - f.missing, f.readErr
}

func (f faultyFile) Close() error { return errors.Join(f.File.Close(), f.closeErr) }

// TestShortAndFailedReads checks both read paths against the contract of io.ReaderAt, under which a
// complete read may return io.EOF.
func TestShortAndFailedReads(t *testing.T) {
	for name, c := range map[string]struct {
		file faultyFile
		want error
	}{
		"complete, with EOF":      {faultyFile{readErr: io.EOF}, nil},
		"short, with EOF":         {faultyFile{missing: 1, readErr: io.EOF}, io.EOF},
		"complete, with an error": {faultyFile{readErr: errTestIO}, errTestIO},
	} {
		opts := testOptions(vfs.NewMem())
		opts.CacheBytes = -1
		l := mustCreate(t, opts, Snapshot{})
		mustAppend(t, l, Batch{Entries: testEntries(1, 2, 1)})
		s := l.current()
		c.file.File = s.file
		s.file = c.file
		if _, err := l.Entries(1, 2, 100); !errors.Is(err, c.want) {
			t.Errorf("%s: entries: %v", name, err)
		}
		if _, _, err := readSegment(s.file, s.path, s.seq, nil, nil); !errors.Is(err, c.want) {
			t.Errorf("%s: segment: %v", name, err)
		}
		mustClose(t, l)
	}
}

func TestCloseReportsErrorsOfItsFiles(t *testing.T) {
	for name, file := range map[string]func(*Log) *vfs.File{
		"segment":           func(l *Log) *vfs.File { return &l.current().file },
		"preallocated file": func(l *Log) *vfs.File { return &l.prealloc.file },
	} {
		l := mustCreate(t, testOptions(vfs.NewMem()), Snapshot{})
		if err := l.prealloc.fill(l.opts, 8, l.opts.SegmentSizeBytes); err != nil {
			t.Fatal(err)
		}
		*file(l) = faultyFile{File: *file(l), closeErr: errTestIO}
		if err := l.Close(); !errors.Is(err, errTestIO) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestClosedLogReturnsNoEntries(t *testing.T) {
	l := mustCreate(t, testOptions(vfs.NewMem()), Snapshot{})
	mustAppend(t, l, Batch{Entries: testEntries(1, 1, 1)})
	mustClose(t, l)
	if _, err := l.Entries(1, 2, 100); !errors.Is(err, ErrClosed) {
		t.Errorf("got %v", err)
	}
}

func TestTruncatedRecordIsInvalid(t *testing.T) {
	b := append(beginRecord(nil), strings.Repeat("x", 2*recordAlign)...)
	b = finishRecord(b, 0, 1, record{typ: typeEntry})
	for n, valid := range map[int]bool{len(b): true, len(b) - recordAlign: false} {
		if _, ok := decodeRecord(b[:n], 1, 0); ok != valid {
			t.Errorf("%d of %d bytes: valid %t", n, len(b), ok)
		}
	}
}

// unsyncableFile is a file whose first sync fails.
type unsyncableFile struct {
	vfs.File
	failed bool
}

func (f *unsyncableFile) SyncData() error {
	if f.failed {
		return nil // as on Linux, although the data is lost
	}
	f.failed = true
	return errTestIO
}

func TestFailedSyncWrittenBreaksTheLog(t *testing.T) {
	for _, withSync := range []bool{false, true} {
		l := mustCreate(t, testOptions(vfs.NewMem()), Snapshot{})
		mustAppend(t, l, Batch{Entries: testEntries(1, 2, 1)})
		l.current().file = &unsyncableFile{File: l.current().file}
		if err := l.SyncWritten(); !errors.Is(err, errTestIO) {
			t.Errorf("SyncWritten returned %v", err)
		}
		err := l.Append(Batch{Entries: testEntries(2, 3, 1), Sync: withSync})
		if !errors.Is(err, ErrBroken) {
			t.Errorf("the next append, with Sync=%t, returned %v", withSync, err)
		}
	}
}
