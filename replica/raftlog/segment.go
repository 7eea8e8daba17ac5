package raftlog

import (
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/durable"
)

const (
	// A live segment has one of these suffixes; see Options.RenameSegments.
	segmentSuffix, renamedSuffix = ".log", ".seg"
	// A truncated segment awaiting reuse under a new sequence number. Its contents are ignored.
	freeSuffix = ".free"
	tempSuffix = ".tmp" // a segment under construction; its contents are ignored
	// maxFreeSegments is the number of truncated segments kept for reuse. The rest are deleted.
	maxFreeSegments = 2
	// zeroChunkBytes is the size of each write that zero-fills a segment.
	zeroChunkBytes = 1 << 20
)

// diskCategory labels the writes for file systems that keep statistics.
const diskCategory vfs.DiskWriteCategory = "raft-log"

// segment is one open file of the log.
type segment struct {
	seq       uint64
	path      string
	file      vfs.File
	sizeBytes int64
	usedBytes int64 // end of the last record
	seed      uint32

	out    io.WriterAt // destination of writes; nil until the first write
	writer Writer      // same as out if opened by Options.OpenWriter, otherwise nil
}

// writeAt writes encoded records, opening the writer on first use.
func (s *segment) writeAt(opts *Options, b []byte, offset int64) error {
	if s.out == nil {
		if err := s.openWriter(opts); err != nil {
			return err
		}
	}
	_, err := s.out.WriteAt(b, offset)
	return err
}

func (s *segment) openWriter(opts *Options) error {
	s.out = s.file
	if opts.OpenWriter == nil || s.sizeBytes%WriteAlign != 0 {
		return nil
	}
	w, err := opts.OpenWriter(s.path)
	if errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	if err != nil {
		return err
	}
	s.out, s.writer = w, w
	return nil
}

// closeWriter closes the write handle once the segment is complete.
func (s *segment) closeWriter() error {
	w := s.writer
	s.out, s.writer = nil, nil
	if w == nil {
		return nil
	}
	return w.Close()
}

// close releases the segment's handles.
func (s *segment) close() error {
	err := errors.Join(s.closeWriter(), s.file.Close())
	s.file = nil
	return err
}

// blank is a read-only block of zeros for filling new segments.
var blank = make([]byte, zeroChunkBytes)

// writeZeros zeroes the byte range [from, to) of f.
func writeZeros(f vfs.File, from, to int64) error {
	for from < to {
		n := min(int64(len(blank)), to-from)
		if _, err := f.WriteAt(blank[:n], from); err != nil {
			return err
		}
		from += n
	}
	return nil
}

// makeSegment creates a segment that begins with content. The file is filled and synced under a
// temporary name and then renamed, so a crash leaves either the complete segment or none.
func (l *Log) makeSegment(seq uint64, sizeBytes int64, content []byte) (*segment, error) {
	temp, err := l.blankFile(seq, sizeBytes)
	if err != nil {
		return nil, err
	}
	if err := l.fillFile(temp, sizeBytes, content); err != nil {
		return nil, err
	}
	path := l.opts.FS.PathJoin(l.opts.Dir, segmentName(seq))
	if l.renamed {
		path = renamedPath(path)
	}
	if err := durable.Rename(l.opts.FS, temp, path); err != nil {
		return nil, err
	}
	f, err := l.opts.FS.OpenReadWrite(path, diskCategory)
	if err != nil {
		return nil, fmt.Errorf("open segment %s: %w", path, err)
	}
	return &segment{
		seq: seq, path: path, file: f, sizeBytes: sizeBytes, usedBytes: int64(len(content)),
		seed: salt(l.opts.Identity, seq),
	}, nil
}

// blankFile returns the temporary path for a new segment. In order of preference, that is a
// recycled file, the preallocated file, or a file that does not exist yet.
func (l *Log) blankFile(seq uint64, sizeBytes int64) (string, error) {
	fs, dir := l.opts.FS, l.opts.Dir
	temp := fs.PathJoin(dir, fmt.Sprintf("%016x%s", seq, tempSuffix))
	if sizeBytes != l.opts.SegmentSizeBytes {
		return temp, nil
	}
	if len(l.free) == 0 {
		if path, ok := l.prealloc.take(); ok {
			return path, nil
		}
		return temp, nil
	}
	name := l.free[0]
	l.free = l.free[1:]
	if err := fs.Rename(fs.PathJoin(dir, name), temp); err != nil {
		return "", fmt.Errorf("reuse segment %s: %w", fs.PathJoin(dir, name), err)
	}
	return temp, nil
}

// fillFile writes content at the start of the file, extends it with zeros to sizeBytes, and syncs
// it.
func (l *Log) fillFile(path string, sizeBytes int64, content []byte) error {
	f, err := l.opts.FS.OpenReadWrite(path, diskCategory)
	if err != nil {
		return fmt.Errorf("create segment %s: %w", path, err)
	}
	err = func() error {
		info, err := f.Stat()
		if err != nil {
			return err
		}
		if _, err := f.WriteAt(content, 0); err != nil {
			return err
		}
		if err := writeZeros(f, max(int64(len(content)), info.Size()), sizeBytes); err != nil {
			return err
		}
		return f.Sync()
	}()
	if err != nil {
		_ = f.Close()
		return fmt.Errorf("prepare segment %s of %d bytes: %w", path, sizeBytes, err)
	}
	if err := f.Close(); err != nil {
		return fmt.Errorf("close segment %s: %w", path, err)
	}
	return nil
}
