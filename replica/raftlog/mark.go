package raftlog

import "fmt"

// writeMark writes, without syncing, a record stating that everything before it is synced. It is
// not part of the log, and the next append overwrites it. Until then, it lets Open distinguish
// corruption of the last write from a torn write.
func (l *Log) writeMark() error {
	// A mark is written for one purpose: to prove that all bytes before it are durable.
	if !l.isDurable() {
		return l.notDurable("before a mark is written")
	}
	// The space for the end record is still free, so the mark fits.
	s := l.current()
	l.buf = beginRecord(l.buf[:0])
	l.finish(0, typeMark)
	if err := s.writeAt(&l.opts, l.buf, s.usedBytes); err != nil {
		return fmt.Errorf("write mark to %s at offset %d: %w", s.path, s.usedBytes, err)
	}
	// usedBytes stays, so that the next write replaces the mark.
	l.buf = l.buf[:0]
	l.marked = true
	return nil
}

// Mark writes a sync mark after the last write. It does nothing if that write is not synced, or
// needs no further mark. With the mark, Open detects corruption of that write instead of treating
// it as torn, unless power fails before the operating system flushes the mark.
//
// Call Mark when the log is idle, outside the latency path of Append. Like Append, it can return
// ErrBroken.
func (l *Log) Mark() error {
	if l.broken != nil {
		return fmt.Errorf("mark: %w", l.broken)
	}
	if l.marked || !l.isDurable() {
		return nil
	}
	if err := l.writeMark(); err != nil {
		return l.fail("mark", err)
	}
	return nil
}

// seal syncs all records, then writes and syncs a mark. One sync would not do, because a mark can
// vouch only for bytes that were durable when it was written.
func (l *Log) seal() error {
	if err := l.sync(); err != nil {
		return l.fail("close", err)
	}
	if err := l.writeMark(); err != nil {
		return l.fail("close", err)
	}
	if err := l.sync(); err != nil {
		return l.fail("close", err)
	}
	return nil
}
