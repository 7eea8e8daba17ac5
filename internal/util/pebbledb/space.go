package pebbledb

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// CompactionCategory is the category with which Pebble creates the output of a compaction.
const CompactionCategory vfs.DiskWriteCategory = "pebble-compaction"

// space applies the rule of package disk to one database.
type space struct {
	fs  vfs.FS
	dir string
	// awaitDeletions returns once Pebble has deleted the tables that are obsolete so far. Open sets
	// it before the first compaction.
	awaitDeletions func()
	// unflushedBytes estimates the writes that are still in memtables, before compression.
	unflushedBytes atomic.Int64

	mu         sync.Mutex
	compaction disk.Job // the running one; the scheduler allows one at a time
	denial     error    // set if it has failed for lack of space
	waiters    []*waiter
}

// watch makes the database that is opened with opts report its flushes and compactions to s. It is
// not a method, so that DB does not reach Pebble's types.
func watch(s *space, opts *pebble.Options) {
	s.fs = opts.FS
	s.compaction.Check = s.checkCompaction
	opts.FS = &compactionFS{opts.FS, s}
	var listener pebble.EventListener
	if opts.EventListener != nil {
		listener = *opts.EventListener
	}
	flushEnd := listener.FlushEnd
	listener.FlushEnd = func(info pebble.FlushInfo) {
		if info.Err == nil {
			// InputBytes includes the overhead of the memtables, so it exceeds what was added.
			s.unflushedBytes.Add(-min(int64(info.InputBytes), s.unflushedBytes.Load()))
		}
		if flushEnd != nil {
			flushEnd(info)
		}
	}
	opts.EventListener = &listener
}

// check is like disk.CheckSpace, but first waits for the space that is about to be freed.
func (s *space) check(moreBytes, writtenBytes int64) error {
	if disk.CheckSpace(s.fs, s.dir, moreBytes, writtenBytes) == nil {
		return nil
	}
	s.awaitDeletions()
	return disk.CheckSpace(s.fs, s.dir, moreBytes, writtenBytes)
}

// CheckSpace is like disk.CheckSpace, for a job that writes batches. Those take disk space only
// when they are flushed, and a flush that finds the disk full is fatal. If the result depends on
// how well the memtables compress, CheckSpace calls flush to find out.
func (d DB) CheckSpace(moreBytes, writtenBytes int64, flush func() error) error {
	s := d.space
	unflushedBytes := d.UnflushedBytes()
	denial := s.check(moreBytes+unflushedBytes, writtenBytes)
	if denial == nil || unflushedBytes == 0 {
		return denial
	}
	if s.check(moreBytes, writtenBytes) != nil || d.CheckFlush() != nil {
		return denial
	}
	if err := flush(); err != nil {
		return err
	}
	return s.check(moreBytes, writtenBytes)
}

// CheckGrowth is CheckSpace for a job whose output is the whole database.
func (d DB) CheckGrowth(moreBytes int64, flush func() error) error {
	if d.FitsEasily(moreBytes) {
		return nil
	}
	return d.CheckSpace(moreBytes, Unwrap(d).Metrics().Total().TablesSize, flush)
}

// FitsEasily reports whether a job of at most maxBytes leaves the largest reserve. It saves the
// work of a better estimate.
func (d DB) FitsEasily(maxBytes int64) bool {
	s := d.space
	maxBytes += d.UnflushedBytes()
	return disk.CheckSpace(s.fs, s.dir, maxBytes, disk.MaxReserveBytes) == nil
}

// CheckFlush returns disk.ErrInsufficient if a flush might find the disk full. A flush may use
// the reserve, which is kept for it.
func (d DB) CheckFlush() error {
	s := d.space
	s.awaitDeletions()
	usage, err := disk.Usage(s.fs, s.dir)
	requiredBytes := d.UnflushedBytes() + disk.MinReserveBytes
	if err == nil && usage.AvailBytes < uint64(requiredBytes) {
		return fmt.Errorf("%w in %s: %d bytes required, %d available", disk.ErrInsufficient,
			s.dir, requiredBytes, usage.AvailBytes)
	}
	return nil
}

// UnflushedBytes estimates the size of the writes that have not been flushed, before compression.
func (d DB) UnflushedBytes() int64 { return d.space.unflushedBytes.Load() }

// DiskBytes estimates the disk space of the flushed keys within the bounds, which must both be set.
func (d DB) DiskBytes(b Bounds) (int64, error) {
	sizeBytes, err := Unwrap(d).EstimateDiskUsage(b.Lower, b.Upper)
	return int64(sizeBytes), err
}

// AwaitDeletions returns once Pebble has deleted the tables that are obsolete so far. A table that
// an open iterator may still read is not obsolete.
func (d DB) AwaitDeletions() { d.space.awaitDeletions() }

// Compact flushes the keys in [from, to), and merges them into the bottom level. It returns
// disk.ErrInsufficient if that does not fit.
func (d DB) Compact(ctx context.Context, from, to []byte) error {
	if err := d.CheckFlush(); err != nil {
		return err
	}
	defer d.AwaitDeletions()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer d.space.addWaiter(&waiter{cancel: cancel})()
	err := Unwrap(d).Compact(ctx, from, to, false)
	if cause := context.Cause(ctx); err != nil && disk.IsInsufficient(cause) {
		return cause
	}
	return err
}

// maxAwaitedDenials is the number of denied compactions in a row after which Compact gives up.
// Pebble runs its urgent compactions first, and retries one from level 0 forever.
const maxAwaitedDenials = 2

// waiter is a call of Compact.
type waiter struct {
	cancel  context.CancelCauseFunc
	denials int
}

func (s *space) addWaiter(w *waiter) (remove func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiters = append(s.waiters, w)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.waiters = slices.DeleteFunc(s.waiters, func(other *waiter) bool { return other == w })
	}
}

// checkCompaction keeps at least the space of the next flush, which may belong to another job.
func (s *space) checkCompaction(moreBytes, writtenBytes int64) error {
	return s.check(moreBytes, max(writtenBytes, s.unflushedBytes.Load()+disk.MinReserveBytes))
}

// growCompaction precedes each write of the running compaction.
func (s *space) growCompaction(sizeBytes int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.compaction.Grow(sizeBytes)
	s.denial = cmp.Or(s.denial, err)
	return err
}

// asDenial converts the error of a compaction that has found the disk full, for example because of
// a user's quota, which the free space does not reflect. It returns other errors unchanged.
func (s *space) asDenial(err error) error {
	if !diskerr.IsFull(err) {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.denial = fmt.Errorf("%w in %s: %w", disk.ErrInsufficient, s.dir, err)
	return s.denial
}

// endCompaction prepares for the next compaction, and reports whether the last one was denied.
func (s *space) endCompaction() (denied bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	denied = s.denial != nil
	for _, w := range s.waiters {
		w.denials++
		if !denied {
			w.denials = 0
		}
		if w.denials >= maxAwaitedDenials {
			w.cancel(s.denial)
		}
	}
	s.compaction, s.denial = disk.Job{Check: s.checkCompaction}, nil
	return denied
}

// compactionFS fails a compaction with disk.ErrInsufficient when it reaches the reserve.
// Pebble then deletes its output, and the database is unchanged. There is no check in advance,
// because the input says little about the output: most of it may be deleted data.
//
// It must be a pointer, because Pebble compares file systems with ==.
type compactionFS struct {
	vfs.FS
	space *space
}

// Unwrap implements vfs.FS.
func (fs *compactionFS) Unwrap() vfs.FS { return fs.FS }

// Create implements vfs.FS.
func (fs *compactionFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	switch {
	case category != CompactionCategory:
		return f, err
	case err != nil:
		return nil, fs.space.asDenial(err)
	}
	return &compactionFile{f, fs.space}, nil
}

type compactionFile struct {
	vfs.File
	space *space
}

// Write implements vfs.File.
func (f *compactionFile) Write(b []byte) (int, error) {
	if err := f.space.growCompaction(len(b)); err != nil {
		return 0, err
	}
	n, err := f.File.Write(b)
	return n, f.space.asDenial(err)
}

// Sync implements vfs.File.
func (f *compactionFile) Sync() error { return f.space.asDenial(f.File.Sync()) }

// SyncData implements vfs.File.
func (f *compactionFile) SyncData() error { return f.space.asDenial(f.File.SyncData()) }

// SyncTo implements vfs.File.
func (f *compactionFile) SyncTo(length int64) (fullSync bool, err error) {
	fullSync, err = f.File.SyncTo(length)
	return fullSync, f.space.asDenial(err)
}

// Close implements vfs.File.
func (f *compactionFile) Close() error { return f.space.asDenial(f.File.Close()) }
