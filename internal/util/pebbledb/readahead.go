package pebbledb

import (
	"sync"

	"github.com/cockroachdb/pebble/v2/sstable"
)

const readAheadBytes = 64 << 10

var readAheadBuffers = sync.Pool{New: func() any { return new([readAheadBytes]byte) }}

// readAheadFile serves sequential reads from a buffer. A compressed block of the disk index is so
// small that its system call takes as long as its decompression.
type readAheadFile struct {
	sstable.ReadableFile
	sizeBytes int64 // the store's files report a read beyond it as corruption
	buffer    *[readAheadBytes]byte
	// The buffer has the bytes in [start, end). next is where the previous read has ended.
	start, end, next int64
}

func (f *readAheadFile) ReadAt(p []byte, offset int64) (int, error) {
	isSequential := offset == f.next
	f.next = offset + int64(len(p))
	if f.buffer == nil || offset < f.start || f.next > f.end {
		ahead := min(readAheadBytes, f.sizeBytes-offset)
		if !isSequential || int64(len(p)) >= ahead {
			return f.ReadableFile.ReadAt(p, offset)
		}
		if f.buffer == nil {
			f.buffer = readAheadBuffers.Get().(*[readAheadBytes]byte)
		}
		n, err := f.ReadableFile.ReadAt(f.buffer[:ahead], offset)
		f.start = offset
		f.end = offset + int64(n)
		if n < len(p) {
			return 0, err
		}
	}
	return copy(p, f.buffer[offset-f.start:]), nil
}

func (f *readAheadFile) Close() error {
	if f.buffer != nil {
		readAheadBuffers.Put(f.buffer)
	}
	return f.ReadableFile.Close()
}
