package session

import (
	"encoding/binary"
	"errors"

	"github.com/kvorum/kvorum/host/hostpb"
)

// The limits of a Table, which package host documents. They must be the same on all members.
const (
	MaxSessions  = 1 << 16
	MaxKeptBytes = 64 << 20
	MaxOpenCalls = 4096
)

// These errors mean that this attempt of a command was not applied. Package host documents them.
var (
	ErrExpired      = errors.New(hostpb.ExpiredText)
	ErrAnswered     = errors.New(hostpb.AnsweredText)
	ErrTooManyCalls = errors.New("too many unacknowledged calls in this session")
)

// Recorder receives the records that a command modifies, and may retain the slices. A nil Recorder
// is valid wherever one is accepted.
type Recorder interface {
	Set(key, value []byte)
	Remove(key []byte)
}

// Table is the replicated session table. Only applied commands modify it, and it is not safe for
// concurrent use.
//
// Its records are as follows. Numbers in keys are 8-byte big-endian.
//
//	n                           the last session ID
//	s | session                 used, answered
//	r | session | call | part   the cached result
type Table struct {
	clients  cache
	implicit cache // see implicitBit
}

// NewTable returns the empty table of a new group.
func NewTable(groupID uint64) *Table {
	t := &Table{clients: newCache(), implicit: newCache()}
	t.clients.last = firstSession(groupID)
	return t
}

// firstSession returns the ID after which a new group numbers its sessions. It is derived from
// the random group ID, so a session of one group is never valid in another.
func firstSession(group uint64) uint64 { return group >> 2 }

// Open creates a client's session and returns its ID.
func (t *Table) Open(changed Recorder) uint64 { return t.clients.open(changed) }

// Len returns the number of client sessions.
func (t *Table) Len() int { return len(t.clients.byID) }

// Once runs a command, or returns its cached result. level is the group's feature level.
func (t *Table) Once(h Header, level uint64, changed Recorder, run func() Reply) Reply {
	c := &t.clients
	if level >= 2 && h.Session&implicitBit != 0 {
		c = &t.implicit
		c.ensure(h.Session, changed)
	}
	return c.once(h, level, changed, run)
}

// MoveToGroup prepares the table for the successor of its group. The sessions of clients expire
// unless keep is set.
func (t *Table) MoveToGroup(groupID uint64, keep bool, changed Recorder) {
	c := &t.clients
	if keep {
		c.last += 1<<32 + groupID>>24 // skip the IDs that the lost members may have issued
	} else {
		for c.byUse.Len() > 0 {
			c.evict(c.byUse.Front().Value.(*session), changed)
		}
		c.last = firstSession(groupID)
	}
	if changed != nil {
		changed.Set(lastKey, binary.AppendUvarint(nil, c.last))
	}
}

// Each calls f with every record.
func (t *Table) Each(f func(key, value []byte) error) error {
	if err := f(lastKey, binary.AppendUvarint(nil, t.clients.last)); err != nil {
		return err
	}
	if err := t.clients.each(f); err != nil {
		return err
	}
	return t.implicit.each(f)
}

// Load adds a record to a new table. Records can arrive in any order.
func (t *Table) Load(key, value []byte) error {
	if len(key) >= 9 && binary.BigEndian.Uint64(key[1:])&implicitBit != 0 {
		return t.implicit.load(key, value)
	}
	return t.clients.load(key, value)
}

// FinishLoad must be called after the last Load.
func (t *Table) FinishLoad() {
	t.clients.finish()
	t.implicit.finish()
}
