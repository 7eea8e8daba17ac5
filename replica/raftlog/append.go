package raftlog

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
)

// maxKeptBufBytes is the capacity of the largest buffer that is retained for the next Append.
const maxKeptBufBytes = 4 << 20

// bufWrites is the number of writes after which the buffer is replaced, so that it does not keep
// the size of a past burst.
const bufWrites = 256

// change is one record of an Append that is not yet visible to readers.
type change struct {
	typ     recordType
	hard    hardState
	restart restart
	entry   *raftpb.Entry
	loc     location
}

// Append writes the batches, syncs once if any of them sets Sync, and then makes them visible to
// readers.
//
// Appending entries removes all existing entries at or above the first new index, even if that
// index is at or below the snapshot (invariant R5). New entries at or below the snapshot or
// truncation point are not themselves retained.
//
// If a batch is invalid, Append writes nothing and returns ErrRefused. If a write or sync fails, it
// returns ErrBroken: the batches may or may not be on disk, readers do not see them, and all
// further appends fail.
func (l *Log) Append(batches ...Batch) error {
	if l.broken != nil {
		return fmt.Errorf("append: %w", l.broken)
	}
	if err := l.check(batches); err != nil {
		return fmt.Errorf("append: %w", err)
	}
	l.renameSegments()
	sync := false
	l.buf, l.pending = l.buf[:0], l.pending[:0]
	for i := range batches {
		sync = sync || batches[i].Sync
		if err := l.encode(&batches[i]); err != nil {
			return l.fail("append", err)
		}
	}
	if err := l.flush(sync); err != nil {
		return l.fail("append", err)
	}
	l.publish()
	return nil
}

// fail marks the log as broken. After an I/O error nothing is ever written again (invariant R6).
func (l *Log) fail(action string, err error) error {
	when := "the disk is healthy"
	if vfs.IsNoSpaceError(err) {
		when = "disk space is available"
	}
	l.broken = fmt.Errorf("%w: %w; restart the member when %s to recover all synced entries",
		ErrBroken, err, when)
	return fmt.Errorf("%s: %w", action, l.broken)
}

// check validates the batches before anything is written.
func (l *Log) check(batches []Batch) error {
	last, floor := l.table.last(), l.table.floor
	for i := range batches {
		b := &batches[i]
		if s := b.Snapshot; s != nil {
			if uint64(s.Index) < floor.index {
				return fmt.Errorf("%w: snapshot index %d is before the start of the log at index "+
					"%d",
					ErrRefused, s.Index, floor.index)
			}
			floor = entryID{uint64(s.Index), uint64(s.Term)}
			last.index = max(last.index, floor.index)
		}
		for j, e := range b.Entries {
			switch {
			case e.GetIndex() == 0 || j == 0 && e.GetIndex() > last.index+1:
				return fmt.Errorf("%w: entry %d cannot follow the last entry %d", ErrRefused,
					e.GetIndex(),
					last.index)
			case j > 0 && e.GetIndex() != b.Entries[j-1].GetIndex()+1:
				return fmt.Errorf("%w: entry %d follows entry %d in a batch", ErrRefused,
					e.GetIndex(), b.Entries[j-1].GetIndex())
			case j > 0 && e.GetTerm() < b.Entries[j-1].GetTerm():
				return fmt.Errorf("%w: entry %d has term %d, but the preceding entry has term %d",
					ErrRefused, e.GetIndex(), e.GetTerm(), b.Entries[j-1].GetTerm())
			case len(e.GetData()) > maxPayloadBytes-entryHeaderMax:
				return fmt.Errorf("%w: entry %d is too large: %d bytes, the maximum is %d",
					ErrRefused, e.GetIndex(), len(e.GetData()), maxPayloadBytes-entryHeaderMax)
			}
		}
		if n := len(b.Entries); n > 0 {
			last.index = max(floor.index, b.Entries[n-1].GetIndex())
		}
	}
	return nil
}

// encode adds the batch's records to buf and its changes to pending.
func (l *Log) encode(b *Batch) error {
	if h := b.HardState; h != nil {
		c := change{typ: typeHardState, hard: hardState{h.GetTerm(), h.GetVote(), h.GetCommit()}}
		if err := l.add(&c); err != nil {
			return err
		}
	}
	if s := b.Snapshot; s != nil {
		at := entryID{uint64(s.Index), uint64(s.Term)}
		term, ok := l.pendingTerm(at.index)
		c := change{typ: typeSnapshot, restart: restart{at: at, keep: ok && term == at.term}}
		if err := l.add(&c); err != nil {
			return err
		}
	}
	for _, e := range b.Entries {
		c := change{typ: typeEntry, entry: e}
		if err := l.add(&c); err != nil {
			return err
		}
	}
	return nil
}

// add encodes one change as a record, rotating to a new segment if the current one is full.
func (l *Log) add(c *change) error {
	payload := 32 // upper bound for records other than entries
	if c.entry != nil {
		payload = entryHeaderMax + len(c.entry.GetData())
	}
	if err := l.ensureSpace(payload); err != nil {
		return err
	}
	start := len(l.buf)
	offset := l.begin()
	switch c.typ {
	case typeEntry:
		l.buf = appendEntry(l.buf, c.entry)
	case typeHardState:
		l.buf = c.hard.append(l.buf)
	case typeSnapshot:
		l.buf = c.restart.append(l.buf)
	}
	l.finish(start, c.typ)
	if c.entry != nil {
		c.loc = location{
			seq: l.current().seq, offset: uint32(offset), size: uint32(len(l.buf) - start),
			term: c.entry.GetTerm(),
		}
	}
	l.pending = append(l.pending, *c)
	return nil
}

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
		offset: s.usedBytes + int64(start), typ: typ, boot: l.boot, syncedTo: l.synced,
	})
}

// ensureSpace rotates to a new segment unless buf, a record with the given payload size and an end
// record all fit in the current one.
func (l *Log) ensureSpace(payload int) error {
	s := l.current()
	if s.usedBytes+int64(len(l.buf))+recordBytes(payload)+recordHeaderSize <= s.sizeBytes {
		return nil
	}
	if err := l.endSegment(); err != nil {
		return err
	}
	return l.addSegment(l.pendingCheckpoint(), payload)
}

// endSegment writes buf and the end record, and syncs them. The next segment must not be created
// before this sync completes.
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
func (l *Log) addSegment(c checkpoint, payload int) error {
	seq := l.lowSeq
	if n := len(l.segments); n > 0 {
		seq = l.segments[n-1].seq + 1
	}
	seed := salt(l.opts.Identity, seq)
	content := make([]byte, segmentHeaderSize, 256)
	content = c.append(beginRecord(content))
	content = finishRecord(content, segmentHeaderSize, seed, record{
		offset: segmentHeaderSize, typ: typeCheckpoint, boot: l.boot, syncedTo: segmentHeaderSize,
	})
	size := max(l.opts.SegmentSizeBytes, int64(len(content))+recordBytes(payload)+recordHeaderSize)
	copy(content,
		segmentHeader{
			version: formatVersion, identity: l.opts.Identity, seq: seq, sizeBytes: size,
		}.encode())
	s, err := l.makeSegment(seq, size, content)
	if err != nil {
		return err
	}
	l.synced, l.marked = s.usedBytes, true // the new segment proves that its predecessor was synced
	l.view.Lock()
	l.segments = append(l.segments, s)
	l.stats.Segments++
	l.view.Unlock()
	return nil
}

// flush writes buf and, if sync is set, makes all written records durable.
func (l *Log) flush(sync bool) error {
	if err := l.write(); err != nil {
		return err
	}
	if !sync || l.synced == l.current().usedBytes {
		return nil
	}
	return l.sync()
}

// write appends buf to the current segment and resets buf.
func (l *Log) write() error {
	if len(l.buf) == 0 {
		return nil
	}
	s := l.current()
	if l.opts.Now != nil && l.opts.OnWrite != nil && l.stats.Writes%WritesMeasured == 0 {
		start := l.opts.Now()
		defer func() { l.opts.OnWrite(l.opts.Now().Sub(start)) }()
	}
	if err := s.writeAt(&l.opts, l.buf, s.usedBytes); err != nil {
		return fmt.Errorf("write %d bytes to %s at offset %d: %w", len(l.buf), s.path, s.usedBytes,
			err)
	}
	l.view.Lock()
	s.usedBytes += int64(len(l.buf))
	l.stats.Writes++
	l.stats.WrittenBytes += uint64(len(l.buf))
	l.view.Unlock()
	if l.buf = l.buf[:0]; l.stats.Writes%bufWrites == 0 {
		l.buf = nil
	}
	return nil
}

// sync makes the current segment's data durable.
func (l *Log) sync() error {
	s := l.current()
	measure := l.opts.Now != nil && l.opts.OnSync != nil
	if measure {
		start := l.opts.Now()
		defer func() { l.opts.OnSync(l.opts.Now().Sub(start)) }()
	}
	if err := s.file.SyncData(); err != nil {
		return fmt.Errorf("sync %s (%d bytes): %w", s.path, s.usedBytes, err)
	}
	l.synced, l.marked = s.usedBytes, false
	l.view.Lock()
	l.stats.Syncs++
	l.view.Unlock()
	return nil
}

// mark writes, without syncing, a record stating that everything before it is synced. The mark is
// not part of the log, and the next append overwrites it. Until then, it lets Open distinguish
// corruption of the last write from a torn write.
func (l *Log) mark() error {
	s := l.current()
	l.buf = beginRecord(l.buf[:0])
	l.finish(0, typeMark)
	if err := s.writeAt(&l.opts, l.buf, s.usedBytes); err != nil {
		return fmt.Errorf("write mark to %s at offset %d: %w", s.path, s.usedBytes, err)
	}
	l.buf, l.marked = l.buf[:0], true
	return nil
}

// Mark writes a sync mark after the last synced write, unless one is already there. With the mark,
// Open detects corruption of that write instead of treating it as torn, unless power fails before
// the operating system flushes the mark.
//
// Call Mark when the log is idle, outside the latency path of Append. Like Append, it can return
// ErrBroken.
func (l *Log) Mark() error {
	if l.broken != nil {
		return fmt.Errorf("mark: %w", l.broken)
	}
	if l.marked || l.synced != l.current().usedBytes {
		return nil
	}
	if err := l.mark(); err != nil {
		return l.fail("mark", err)
	}
	return nil
}

// seal syncs all records, then writes and syncs a mark.
func (l *Log) seal() error {
	err := l.sync()
	if err == nil {
		err = l.mark()
	}
	if err == nil {
		err = l.sync()
	}
	if err != nil {
		return l.fail("close", err)
	}
	return nil
}

// publish makes the pending changes visible to readers.
func (l *Log) publish() {
	l.view.Lock()
	defer l.view.Unlock()
	for i := range l.pending {
		l.pending[i].apply(&l.table)
		l.pending[i] = change{}
	}
	l.pending = l.pending[:0]
	if cap(l.buf) > maxKeptBufBytes {
		l.buf = nil
	}
}

func (c *change) apply(t *table) {
	switch c.typ {
	case typeHardState:
		t.hard = c.hard
	case typeSnapshot:
		t.restart(c.restart)
	case typeEntry:
		t.put(c.entry.GetIndex(), c.loc, c.entry)
	}
}

// pendingTerm returns the term of the entry at index with the pending changes applied. The linear
// scan is cheap because few changes are pending when it is called.
func (l *Log) pendingTerm(index uint64) (uint64, bool) {
	for i := len(l.pending) - 1; i >= 0; i-- {
		c := &l.pending[i]
		switch {
		case c.typ == typeEntry && index == c.entry.GetIndex():
			return c.entry.GetTerm(), true
		case c.typ == typeEntry && index > c.entry.GetIndex():
			return 0, false
		case c.typ == typeSnapshot && index == c.restart.at.index:
			return c.restart.at.term, true
		case c.typ == typeSnapshot && (index < c.restart.at.index || !c.restart.keep):
			return 0, false
		}
	}
	return l.table.term(index)
}

// pendingCheckpoint returns the checkpoint with the pending changes applied.
func (l *Log) pendingCheckpoint() checkpoint {
	c := l.table.checkpoint(l.lowSeq)
	for i := range l.pending {
		switch p := &l.pending[i]; p.typ {
		case typeHardState:
			c.hard = p.hard
		case typeSnapshot:
			c.snapshot, c.floor = p.restart.at, p.restart.at
			if !p.restart.keep || c.last.index < c.floor.index {
				c.last = c.floor
			}
		case typeEntry:
			c.last = c.floor
			if index := p.entry.GetIndex(); index > c.floor.index {
				c.last = entryID{index, p.entry.GetTerm()}
			}
		}
	}
	return c
}
