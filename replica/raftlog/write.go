package raftlog

import (
	"fmt"

	"github.com/kvorum/kvorum/internal/util/assert"
)

// maxKeptBufBytes is the capacity of the largest buffer that is retained for the next Append.
const maxKeptBufBytes = 4 << 20

// writesPerBuf is the number of writes after which the buffer is replaced, so that it does not keep
// the size of a past burst.
const writesPerBuf = 256

// begin starts a record in buf and returns its offset in the segment.
func (l *Log) begin() int64 {
	offset := l.current().usedBytes + int64(len(l.buf))
	l.buf = beginRecord(l.buf)
	return offset
}

// finish completes the record that began at buf[start:].
func (l *Log) finish(start int, typ recordType) {
	s := l.current()
	l.buf = finishRecord(l.buf, start, s.seed, record{
		offset: s.usedBytes + int64(start), typ: typ, boot: l.boot, syncedTo: l.syncedTo,
	})
}

// ensureSpace rotates to a new segment unless buf, a record with the given payload size and an end
// record all fit in the current one.
func (l *Log) ensureSpace(payloadBytes int) error {
	s := l.current()
	neededBytes := int64(len(l.buf)) + recordBytes(payloadBytes) + endRecordBytes
	if s.usedBytes+neededBytes <= s.sizeBytes {
		return nil
	}
	if err := l.endSegment(); err != nil {
		return err
	}
	// The earlier records of this Append are in the old segment, so the checkpoint includes them.
	return l.addSegment(l.pendingCheckpoint(), payloadBytes)
}

// endSegment writes buf and the end record, and syncs them. The next segment must not be created
// before this sync completes, because Open takes a torn write before a later segment for
// corruption.
func (l *Log) endSegment() error {
	start := len(l.buf)
	l.begin()
	l.finish(start, typeEnd)
	if err := l.write(); err != nil {
		return err
	}
	if err := l.sync(); err != nil {
		return err
	}
	return l.current().closeWriter()
}

// addSegment creates the next segment, starting with checkpoint c and large enough for the given
// payload size, and makes it current.
func (l *Log) addSegment(c checkpoint, payloadBytes int) error {
	seq := l.lowSeq
	if len(l.segments) > 0 {
		if !l.isDurable() {
			return l.notDurable("before its successor is created")
		}
		seq = l.current().seq + 1
	}
	seed := salt(l.opts.Identity, seq)
	// The header has the segment's size, which depends on the checkpoint, so it is filled in last.
	content := make([]byte, segmentHeaderSize)
	content = c.append(beginRecord(content))
	content = finishRecord(content, segmentHeaderSize, seed, record{
		offset: segmentHeaderSize, typ: typeCheckpoint, boot: l.boot, syncedTo: segmentHeaderSize,
	})
	neededBytes := int64(len(content)) + recordBytes(payloadBytes) + endRecordBytes
	size := max(l.opts.SegmentSizeBytes, neededBytes)
	header := segmentHeader{
		version: formatVersion, identity: l.opts.Identity, seq: seq, sizeBytes: size,
	}
	copy(content, header.encode())
	s, err := l.makeSegment(seq, size, content)
	if err != nil {
		return err
	}
	l.syncedTo = s.usedBytes
	l.marked = true // the new segment proves that its predecessor was synced
	l.viewMu.Lock()
	l.segments = append(l.segments, s)
	l.stats.Segments++
	l.viewMu.Unlock()
	return nil
}

// isDurable reports whether all written records are durable. Earlier segments always are.
func (l *Log) isDurable() bool { return l.syncedTo == l.current().usedBytes }

// notDurable returns the error for an action that requires isDurable.
func (l *Log) notDurable(when string) error {
	s := l.current()
	return assert.Failed("%s is synced to offset %d, not only %d, %s",
		s.path, s.usedBytes, l.syncedTo, when)
}

// flush writes buf and, if mustSync is set, makes all written records durable.
func (l *Log) flush(mustSync bool) error {
	// Open ignores the bytes beyond the size in the header, so records there would be lost.
	s := l.current()
	fits := s.usedBytes+int64(len(l.buf))+endRecordBytes <= s.sizeBytes
	if len(l.buf) > 0 && !fits {
		return assert.Failed("%d bytes and an end record fit at offset %d of %s, which has %d",
			len(l.buf), s.usedBytes, s.path, s.sizeBytes)
	}
	if err := l.write(); err != nil {
		return err
	}
	if !mustSync || l.isDurable() {
		return l.failedSync()
	}
	return l.sync()
}

// write appends buf to the current segment and resets buf.
func (l *Log) write() error {
	if len(l.buf) == 0 {
		return nil
	}
	s := l.current()
	measure := l.opts.Now != nil && l.opts.OnWrite != nil && l.stats.Writes%WritesMeasured == 0
	if measure {
		start := l.opts.Now()
		// The call is deferred, so that a failed write is reported too.
		defer func() { l.opts.OnWrite(l.opts.Now().Sub(start)) }()
	}
	if err := s.writeAt(&l.opts, l.buf, s.usedBytes); err != nil {
		return fmt.Errorf("write %d bytes to %s at offset %d: %w",
			len(l.buf), s.path, s.usedBytes, err)
	}
	l.viewMu.Lock()
	s.usedBytes += int64(len(l.buf))
	l.stats.Writes++
	l.stats.WrittenBytes += uint64(len(l.buf))
	l.viewMu.Unlock()
	l.buf = l.buf[:0]
	if l.stats.Writes%writesPerBuf == 0 {
		l.buf = nil
	}
	return nil
}

// sync makes the current segment's data durable. Syncing only the data suffices, because the file
// got its final size and its name when it was created.
func (l *Log) sync() error {
	s := l.current()
	measure := l.opts.Now != nil && l.opts.OnSync != nil
	if measure {
		start := l.opts.Now()
		// The call is deferred, so that a failed sync is reported too.
		defer func() { l.opts.OnSync(l.opts.Now().Sub(start)) }()
	}
	if err := l.syncFile(s); err != nil {
		return err
	}
	l.syncedTo = s.usedBytes
	l.marked = false
	l.viewMu.Lock()
	l.stats.Syncs++
	l.viewMu.Unlock()
	return nil
}

// SyncWritten makes the batches of all completed appends durable, including those without Sync.
// It may be called concurrently with any method. After an error, all further appends fail.
func (l *Log) SyncWritten() error {
	l.filesMu.RLock()
	defer l.filesMu.RUnlock()
	l.viewMu.RLock()
	s := l.current() // earlier segments are always durable
	l.viewMu.RUnlock()
	if s.file == nil {
		return l.failedSync() // Close has synced the segment
	}
	return l.syncFile(s)
}

// syncFile syncs a segment, unless an earlier sync has failed (invariant R6).
func (l *Log) syncFile(s *segment) error {
	// The kernel reports a failed write to only one of two concurrent syncs.
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	if err := l.failedSync(); err != nil {
		return err
	}
	if err := s.file.SyncData(); err != nil {
		l.syncErr.Store(new(fmt.Errorf("sync %s: %w", s.path, err)))
	}
	return l.failedSync()
}

// failedSync returns the error of the sync that has failed, if any.
func (l *Log) failedSync() error {
	if err := l.syncErr.Load(); err != nil {
		return *err
	}
	return nil
}
