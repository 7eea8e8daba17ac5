package raftlog

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	preallocName = "next" + tempSuffix
	// preallocSyncBytes is how much of a preallocated file is synced at a time, so that no append
	// waits for the sync of a whole segment.
	preallocSyncBytes = 4 << 20
)

// preallocator incrementally zero-fills the file for the next segment, so that the Append that
// starts that segment does not have to. It belongs to the appending goroutine.
type preallocator struct {
	file         vfs.File // nil before filling starts and once ready
	path         string
	writtenBytes int64 // bytes that have been zeroed
	syncedBytes  int64 // Invariant: syncedBytes <= writtenBytes
	ready        bool  // fully zeroed and synced

	// lastNoSpace records the log's position when preallocation last ran out of disk space.
	lastNoSpace struct {
		seq       uint64
		usedBytes int64
	}
}

// noSpaceRetryDivisor paces retries after the disk was full: preallocation resumes once another
// 1/noSpaceRetryDivisor of a segment has been written.
const noSpaceRetryDivisor = 16

// Prepare preallocates part of the next segment. It starts when the current segment is half full
// and advances at twice the append rate. It does nothing while a recycled file is available.
//
// Prepare occasionally syncs, so call it after an Append has been acknowledged. Like Append, it can
// return ErrBroken. A full disk is not yet an error, because the current segment is already
// allocated.
func (l *Log) Prepare() error {
	if l.broken != nil {
		return fmt.Errorf("prepare: %w", l.broken)
	}
	s := l.current()
	size := l.opts.SegmentSizeBytes
	haveFile := len(l.free) > 0 || l.prealloc.ready
	bytesPastHalf := s.usedBytes - s.sizeBytes/2
	if haveFile || bytesPastHalf < 0 {
		return nil
	}
	full := l.prealloc.lastNoSpace
	recentlyFull := full.seq == s.seq && s.usedBytes < full.usedBytes+size/noSpaceRetryDivisor
	if recentlyFull {
		return nil
	}
	// Twice the rate fills a whole file during the second half of the segment. The extra chunk
	// makes it ready shortly before it is needed.
	want := min(2*bytesPastHalf+zeroChunkBytes, size)
	err := l.prealloc.fill(l.opts, want, size)
	if vfs.IsNoSpaceError(err) {
		l.opts.Logger.Warn("not enough disk space to preallocate the next Raft log segment; free "+
			"up space, or writes will stop when the current segment is full",
			"file", l.prealloc.path, "bytes", size, "left-bytes", s.sizeBytes-s.usedBytes)
		err = l.prealloc.discard(l.opts)
		l.prealloc.lastNoSpace.seq = s.seq
		l.prealloc.lastNoSpace.usedBytes = s.usedBytes
	}
	if err != nil {
		return l.fail("preallocate segment "+l.prealloc.path, err)
	}
	return nil
}

// fill zeroes the file up to offset want. The file is ready once that reaches size.
func (p *preallocator) fill(opts Options, want, size int64) error {
	if p.file == nil {
		p.path = opts.FS.PathJoin(opts.Dir, preallocName)
		f, err := opts.FS.OpenReadWrite(p.path, diskCategory)
		if err != nil {
			return err
		}
		p.file = f
	}
	if p.writtenBytes < want {
		if err := writeZeros(p.file, p.writtenBytes, want); err != nil {
			return err
		}
		p.writtenBytes = want
	}
	syncDue := p.writtenBytes >= size || p.writtenBytes-p.syncedBytes >= preallocSyncBytes
	if !syncDue {
		return nil
	}
	if err := p.file.Sync(); err != nil {
		return err
	}
	p.syncedBytes = p.writtenBytes
	if p.syncedBytes < size {
		return nil
	}
	f := p.file
	p.file = nil
	if err := f.Close(); err != nil {
		return err
	}
	p.ready = true
	return nil
}

// discard removes the partial file, so that other writers can use its disk space.
func (p *preallocator) discard(opts Options) error {
	f := p.file
	path := p.path
	*p = preallocator{path: path}
	if f == nil {
		// The file could not be created, or its Close failed. In the second case it stays, and the
		// next fill starts over in it.
		return nil
	}
	closeErr := f.Close()
	removeErr := opts.FS.Remove(path)
	return errors.Join(closeErr, removeErr)
}

// take hands over the preallocated file and returns its path, or false if it is not ready.
func (p *preallocator) take() (string, bool) {
	if !p.ready {
		return "", false
	}
	path := p.path
	*p = preallocator{}
	return path, true
}
