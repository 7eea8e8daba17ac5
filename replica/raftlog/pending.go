package raftlog

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/assert"
)

// change is one record of an Append that is not yet visible to readers.
type change struct {
	typ      recordType     // selects the fields that are set
	hard     hardState      // for typeHardState
	snapshot snapshotRecord // for typeSnapshot
	entry    *raftpb.Entry  // for typeEntry
	loc      location       // for typeEntry
}

// publish makes the pending changes visible to readers.
func (l *Log) publish() {
	l.viewMu.Lock()
	defer l.viewMu.Unlock()
	var predicted checkpoint
	if assert.Enabled() {
		predicted = l.pendingCheckpoint()
	}
	for i := range l.pending {
		l.pending[i].apply(&l.table)
		l.pending[i] = change{} // do not retain the entry
	}
	l.pending = l.pending[:0]
	if assert.Enabled() {
		// Replay compares the two at the start of each segment, and would report corruption.
		actual := l.table.checkpoint(l.lowSeq)
		assert.That(predicted == actual, "the checkpoint %+v matches the state %+v",
			predicted, actual)
	}
	if cap(l.buf) > maxKeptBufBytes {
		l.buf = nil
	}
}

// apply makes the same change to t as the replay of its record.
func (c *change) apply(t *table) {
	switch c.typ {
	case typeHardState:
		t.hard = c.hard
	case typeSnapshot:
		t.applySnapshot(c.snapshot)
	case typeEntry:
		t.put(c.entry.GetIndex(), c.loc, c.entry)
	}
}

// pendingTerm returns the term of the entry at index with the pending changes applied, or false if
// there is no such entry. The newest change that affects the index decides. The linear scan is
// cheap because few changes are pending when it is called.
func (l *Log) pendingTerm(index uint64) (uint64, bool) {
	for i := len(l.pending) - 1; i >= 0; i-- {
		c := &l.pending[i]
		switch {
		case c.typ == typeEntry && index == c.entry.GetIndex():
			return c.entry.GetTerm(), true
		case c.typ == typeEntry && index > c.entry.GetIndex():
			return 0, false // an entry removes all later ones
		case c.typ == typeSnapshot && index == c.snapshot.at.index:
			return c.snapshot.at.term, true
		case c.typ == typeSnapshot && c.snapshot.drops(index):
			return 0, false
		default:
			continue // the change does not affect the index
		}
	}
	return l.table.term(index)
}

// pendingCheckpoint returns the checkpoint with the pending changes applied. It cannot apply them
// to the table, because readers must not see them yet.
func (l *Log) pendingCheckpoint() checkpoint {
	c := l.table.checkpoint(l.lowSeq)
	for i := range l.pending {
		p := &l.pending[i]
		switch p.typ {
		case typeHardState:
			c.hard = p.hard
		case typeSnapshot:
			c.snapshot = p.snapshot.at
			c.floor = p.snapshot.at
			keepsEntries := p.snapshot.keep && c.last.index >= c.floor.index
			if !keepsEntries {
				c.last = c.floor
			}
		case typeEntry:
			if index := p.entry.GetIndex(); index > c.floor.index {
				c.last = entryID{index, p.entry.GetTerm()}
			} else {
				c.last = c.floor // an entry up to the floor leaves the log empty; see table.put
			}
		}
	}
	return c
}
