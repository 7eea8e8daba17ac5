package raftlog

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/assert"
)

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
	mustSync := false
	l.buf = l.buf[:0]
	l.pending = l.pending[:0]
	for i := range batches {
		mustSync = mustSync || batches[i].Sync
		if err := l.encode(&batches[i]); err != nil {
			return l.fail("append", err)
		}
	}
	if err := l.flush(mustSync); err != nil {
		return l.fail("append", err)
	}
	// Readers see the batches only now, so Raft never relies on an entry whose write has failed.
	l.publish()
	return nil
}

// fail marks the log as broken. After an I/O error nothing is ever written again (invariant R6):
// the kernel may have dropped the unwritten pages, so a later sync could succeed without them.
func (l *Log) fail(action string, err error) error {
	if errors.Is(err, assert.ErrBroken) { // the remedies for a disk do not apply
		l.broken = fmt.Errorf("%w: %w", ErrBroken, err)
		return fmt.Errorf("%s: %w", action, l.broken)
	}
	when := "the disk is healthy"
	if vfs.IsNoSpaceError(err) {
		when = "disk space is available"
	}
	l.broken = fmt.Errorf("%w: %w; restart the member when %s to recover all synced entries",
		ErrBroken, err, when)
	return fmt.Errorf("%s: %w", action, l.broken)
}

// check validates the batches before anything is written. Each batch is checked against the log as
// the earlier ones will leave it.
func (l *Log) check(batches []Batch) error {
	floor := l.table.floor.index
	last := l.table.last().index
	for i := range batches {
		b := &batches[i]
		if s := b.Snapshot; s != nil {
			// The floor never decreases. Replay would report such a record as corruption.
			if uint64(s.Index) < floor {
				return fmt.Errorf("%w: snapshot index %d is before the start of the log at "+
					"index %d", ErrRefused, s.Index, floor)
			}
			floor = uint64(s.Index)
			term, ok := l.termAfter(batches[:i], floor)
			if !ok || term != uint64(s.Term) {
				last = floor // the snapshot drops all entries
			}
		}
		if err := checkEntries(b.Entries, last); err != nil {
			return err
		}
		if n := len(b.Entries); n > 0 {
			// Entries up to the floor are not kept, but still remove all later ones.
			last = max(floor, b.Entries[n-1].GetIndex())
		}
	}
	return nil
}

// termAfter is like pendingTerm for valid batches that have not been encoded. index must not be
// below any of their snapshots.
func (l *Log) termAfter(batches []Batch, index uint64) (uint64, bool) {
	if len(batches) == 0 {
		return l.table.term(index)
	}
	b := &batches[len(batches)-1]
	earlier := batches[:len(batches)-1]
	if len(b.Entries) > 0 && index >= b.Entries[0].GetIndex() {
		i := index - b.Entries[0].GetIndex()
		if i >= uint64(len(b.Entries)) {
			return 0, false // the entries have removed all later ones
		}
		return b.Entries[i].GetTerm(), true
	}
	if s := b.Snapshot; s != nil {
		if index == uint64(s.Index) {
			return uint64(s.Term), true
		}
		term, ok := l.termAfter(earlier, uint64(s.Index))
		if !ok || term != uint64(s.Term) {
			return 0, false // the snapshot has dropped all entries
		}
	}
	return l.termAfter(earlier, index)
}

// checkEntries validates the entries of one batch for a log that ends at index last.
func checkEntries(entries []*raftpb.Entry, last uint64) error {
	for i, e := range entries {
		leavesGap := i == 0 && e.GetIndex() > last+1
		switch {
		case e.GetIndex() == 0 || leavesGap:
			return fmt.Errorf("%w: entry %d cannot follow the last entry %d",
				ErrRefused, e.GetIndex(), last)
		case i > 0 && e.GetIndex() != entries[i-1].GetIndex()+1:
			return fmt.Errorf("%w: entry %d follows entry %d in a batch",
				ErrRefused, e.GetIndex(), entries[i-1].GetIndex())
		case i > 0 && e.GetTerm() < entries[i-1].GetTerm():
			return fmt.Errorf("%w: entry %d has term %d, but the preceding entry has term %d",
				ErrRefused, e.GetIndex(), e.GetTerm(), entries[i-1].GetTerm())
		case len(e.GetData()) > maxEntryDataBytes:
			return fmt.Errorf("%w: entry %d is too large: %d bytes, the maximum is %d",
				ErrRefused, e.GetIndex(), len(e.GetData()), maxEntryDataBytes)
		}
	}
	return nil
}

// encode adds the batch's records to buf and its changes to pending. A crash can keep any prefix of
// the records; Batch gives the reason for their order.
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
		// Entries above the snapshot are valid only if they descend from it. By Raft's log matching
		// property, they do if the log has the snapshot's entry with the same term.
		keep := ok && term == at.term
		c := change{typ: typeSnapshot, snapshot: snapshotRecord{at: at, keep: keep}}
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
	payloadBytes := maxControlPayloadBytes
	if c.entry != nil {
		payloadBytes = maxEntryHeaderBytes + len(c.entry.GetData())
	}
	if err := l.ensureSpace(payloadBytes); err != nil {
		return err
	}
	// The position is known only now, because ensureSpace may have started a new segment.
	start := len(l.buf)
	offset := l.begin()
	switch c.typ {
	case typeEntry:
		l.buf = appendEntry(l.buf, c.entry)
	case typeHardState:
		l.buf = c.hard.append(l.buf)
	case typeSnapshot:
		l.buf = c.snapshot.append(l.buf)
	}
	l.finish(start, c.typ)
	if c.entry != nil {
		c.loc = location{
			seq:    l.current().seq,
			offset: uint32(offset),
			size:   uint32(len(l.buf) - start),
			term:   c.entry.GetTerm(),
		}
	}
	l.pending = append(l.pending, *c)
	return nil
}
