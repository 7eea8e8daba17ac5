package raftlog

import (
	"fmt"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// Snapshot records that the state machine covers all entries up to and including Index.
type Snapshot struct {
	Index group.Index
	Term  group.Term
}

// Batch is the unit of Append. Its parts are written in the order hard state, snapshot, entries, so
// that a torn write never leaves an entry whose term exceeds the stored term.
type Batch struct {
	// Entries must be contiguous, and the first index must be at most LastIndex+1. The log retains
	// the entries, so the caller must not modify them afterward.
	Entries []*raftpb.Entry
	// HardState is nil if it did not change.
	HardState *raftpb.HardState
	// Snapshot, if set, restarts the log at its index. If the log has an entry with the same index
	// and term, the entries above it are kept. Otherwise all entries are dropped.
	Snapshot *Snapshot
	// Sync requires the batch to be durable when Append returns.
	Sync bool
}

// Stats counts a log's activity since it was opened.
type Stats struct {
	Writes       uint64 // writes of records; excludes marks and the filling of new segments
	WrittenBytes uint64 // size of those writes
	Syncs        uint64 // data syncs of the current segment
	Segments     uint64 // segments created
}

// Log is an open write-ahead log. Append, Prepare, Mark, TruncateBelow and Close must be called
// from a single goroutine. All other methods may be called concurrently with them and with each
// other.
type Log struct {
	// These fields do not change once Create or Open has returned.
	opts Options
	boot uint64

	// These fields are accessed only by the appending goroutine.
	broken error // permanent error, or ErrClosed
	// syncedTo is the offset up to which the current segment is durable.
	// Invariant: syncedTo <= current().usedBytes.
	syncedTo int64
	marked   bool // the last sync needs no further mark
	// triedRename is set once Options.RenameSegments has returned true. hasStub is set once the
	// stub is durable too, and new segments then get renamedSuffix.
	triedRename, hasStub bool
	// lowSeq is the oldest segment that belongs to the log. Older ones await removal.
	lowSeq   uint64
	buf      []byte   // encoded records that will be written at current().usedBytes
	pending  []change // of the Append in progress, in the order of their records
	free     []string // names of files available for recycling, at most maxFreeSegments
	prealloc preallocator

	syncMu  sync.Mutex            // held during a sync of a segment; taken after filesMu
	syncErr atomic.Pointer[error] // see failedSync

	// filesMu prevents segment handles from being closed or renamed during a read.
	// Lock order: filesMu, then viewMu.
	filesMu sync.RWMutex
	// viewMu guards the fields below, which readers access. Apart from the table's cache, only the
	// appending goroutine modifies them, so it reads them without the lock.
	viewMu   sync.RWMutex
	table    table
	segments []*segment // contiguous, in ascending seq; the last is being written
	stats    Stats
}

// SizeBytes returns the number of bytes used in all segments, excluding preallocated space.
func (l *Log) SizeBytes() int64 {
	l.viewMu.RLock()
	defer l.viewMu.RUnlock()
	var n int64
	for _, s := range l.segments {
		n += s.usedBytes
	}
	return n
}

// Stats returns the log's counters.
func (l *Log) Stats() Stats {
	l.viewMu.RLock()
	defer l.viewMu.RUnlock()
	return l.stats
}

// current returns the segment being written.
func (l *Log) current() *segment { return l.segments[len(l.segments)-1] }

// Close seals the log, so that the next Open detects any later corruption, and closes its files. A
// broken log cannot be sealed, and Close returns its error. Subsequent calls do nothing.
func (l *Log) Close() error {
	if l.broken == ErrClosed { //nolint:errorlint // exactly this value
		return nil
	}
	err := l.broken
	if err == nil {
		err = l.seal()
	}
	l.broken = ErrClosed
	// All files are closed even after a failure. The first error is the cause, and is returned.
	if f := l.prealloc.file; f != nil {
		closeErr := f.Close()
		if closeErr != nil && err == nil {
			err = fmt.Errorf("close %s: %w", l.prealloc.path, closeErr)
		}
	}
	l.filesMu.Lock()
	defer l.filesMu.Unlock()
	for _, s := range l.segments {
		closeErr := s.close()
		if closeErr != nil && err == nil {
			err = fmt.Errorf("close segment %s: %w", s.path, closeErr)
		}
	}
	return err
}
