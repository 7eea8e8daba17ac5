package explore

import (
	"cmp"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// entry is what the invariants compare of a log entry. In a slice of entries, the element i has the
// index i+1.
type entry struct {
	term   group.Term
	data   uint64 // a hash
	change bool   // it is a configuration change
}

func entryOf(e *raftpb.Entry) entry {
	return entry{
		term:   group.Term(e.GetTerm()),
		data:   maphash.Bytes(seed, e.GetData()),
		change: e.GetType() != raftpb.EntryNormal,
	}
}

// point identifies an entry.
type point struct {
	term  group.Term
	index group.Index
}

// pointAt returns the entry of log at index, which may be 0.
func pointAt(log []entry, index group.Index) point {
	if index == 0 {
		return point{}
	}
	return point{log[index-1].term, index}
}

func lastOf(log []entry) point { return pointAt(log, group.Index(len(log))) }

// before reports whether a log that ends at p is less up to date than one that ends at q.
func (p point) before(q point) bool {
	if p.term != q.term {
		return p.term < q.term
	}
	return p.index < q.index
}

// storedLog is a core.Log in memory. Everything in it is durable: a write that is lost in a crash
// never reaches it.
type storedLog struct {
	boot       uint64
	term, vote uint64
	commit     uint64
	snapshot   raftlog.Snapshot
	floor      point // the entry before entries[0]
	entries    []*raftpb.Entry
}

func (l *storedLog) Append(batches ...raftlog.Batch) error {
	for _, b := range batches {
		if b.HardState != nil {
			l.term, l.vote = b.HardState.GetTerm(), b.HardState.GetVote()
			l.commit = b.HardState.GetCommit()
		}
		if b.Snapshot != nil {
			l.snapshot = *b.Snapshot
			l.floor = point{b.Snapshot.Term, b.Snapshot.Index}
			l.entries = nil
		}
		if len(b.Entries) == 0 {
			continue
		}
		first := group.Index(b.Entries[0].GetIndex())
		if first <= l.floor.index || first > l.last().index+1 {
			return fmt.Errorf("entry %d does not connect to the log %d-%d", first, l.floor.index+1,
				l.last().index)
		}
		l.entries = slices.Concat(l.entries[:first-l.floor.index-1], b.Entries)
	}
	return nil
}

// compact discards the entries up to index.
func (l *storedLog) compact(index group.Index) {
	n := index - l.floor.index
	l.floor = point{group.Term(l.entries[n-1].GetTerm()), index}
	l.entries = l.entries[n:]
}

func (l *storedLog) last() point {
	if len(l.entries) == 0 {
		return l.floor
	}
	e := l.entries[len(l.entries)-1]
	return point{group.Term(e.GetTerm()), group.Index(e.GetIndex())}
}

func (l *storedLog) Mark() error                 { return nil }
func (l *storedLog) Prepare() error              { return nil }
func (l *storedLog) Boot() uint64                { return l.boot }
func (l *storedLog) Snapshot() raftlog.Snapshot  { return l.snapshot }
func (l *storedLog) FirstIndex() (uint64, error) { return uint64(l.floor.index) + 1, nil }
func (l *storedLog) LastIndex() (uint64, error)  { return uint64(l.last().index), nil }

func (l *storedLog) HardState() *raftpb.HardState {
	return &raftpb.HardState{Term: new(l.term), Vote: new(l.vote), Commit: new(l.commit)}
}

func (l *storedLog) Term(index uint64) (uint64, error) {
	if index == uint64(l.floor.index) {
		return uint64(l.floor.term), nil
	}
	entries, err := l.Entries(index, index+1, 0)
	if err != nil {
		return 0, err
	}
	return entries[0].GetTerm(), nil
}

func (l *storedLog) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	first := uint64(l.floor.index) + 1
	if lo < first {
		return nil, raft.ErrCompacted
	}
	if hi > uint64(l.last().index)+1 {
		return nil, raft.ErrUnavailable
	}
	var out []*raftpb.Entry
	var size uint64
	for _, e := range l.entries[lo-first : hi-first] {
		size += uint64(proto.Size(e))
		if size > maxSize && len(out) > 0 {
			break
		}
		out = append(out, e)
	}
	return out, nil
}

// command identifies a proposed command. number starts at 1 in each boot.
type command struct{ member, boot, number byte }

func (c command) encode() []byte { return []byte{c.member, c.boot, c.number} }

// state is the content of a state machine. It is immutable.
type state struct {
	position group.Position
	applied  []entry
	commands []command
}

// stateMachine is a group.StateMachine and a core.Repairable that records what is applied to it. It
// returns an error for an entry or a command that must not be applied.
type stateMachine struct {
	log                      *storedLog
	current, durable, staged state
	corrupt                  bool
}

var errCorrupt = errors.New("the database is corrupt")

func (s *stateMachine) Apply(entries []group.Entry, pos group.Position) error {
	next := state{pos, slices.Clone(s.current.applied), slices.Clone(s.current.commands)}
	for i := range entries {
		e := &entries[i]
		stored, err := s.log.Entries(uint64(e.Index), uint64(e.Index)+1, 0)
		if err != nil || group.Term(stored[0].GetTerm()) != e.Term {
			return fmt.Errorf("entry %d of term %d is applied, but is not on the member's disk",
				e.Index, e.Term)
		}
		next.applied = append(next.applied, entryOf(stored[0]))
		for _, data := range e.Commands {
			c := command{data[0], data[1], data[2]}
			if err := checkExactlyOnce(next.commands, c); err != nil {
				return err
			}
			next.commands = append(next.commands, c)
			e.Results = append(e.Results, c)
		}
	}
	s.current = next
	return nil
}

func (s *stateMachine) Install(pos group.Position) error {
	if s.staged.position.Index != pos.Index {
		return group.ErrNotStaged
	}
	s.replace(s.staged)
	return nil
}

func (s *stateMachine) Repair(_ group.Position, catchUp func(group.StateMachine) error) error {
	staged := &stateMachine{log: s.log, current: s.staged}
	if err := catchUp(staged); err != nil {
		return err
	}
	s.replace(staged.current)
	return nil
}

func (s *stateMachine) replace(with state) {
	s.current, s.durable, s.staged = with, with, state{}
	s.corrupt = false
}

func (s *stateMachine) Failure() error {
	if s.corrupt {
		return errCorrupt
	}
	return nil
}

func (s *stateMachine) Flush() error {
	s.durable = s.current
	return nil
}

func (s *stateMachine) Position() group.Position              { return s.current.position }
func (s *stateMachine) DurableIndex() group.Index             { return s.durable.position.Index }
func (s *stateMachine) CheckConfig(*group.ConfigChange) error { return nil }
func (s *stateMachine) Close() error                          { return nil }

// A packet carries a state as a value, so none is streamed.
func (s *stateMachine) View() (group.View, error)             { return nil, errors.ErrUnsupported }
func (s *stateMachine) Stage(group.Position, io.Reader) error { return errors.ErrUnsupported }

// tornLog is a storedLog that loses power during its first append.
type tornLog struct {
	*storedLog
	entries int // how many reach the disk
}

var errPowerLoss = errors.New("power loss")

func (l tornLog) Append(batches ...raftlog.Batch) error {
	b := batches[0]
	b.Entries = b.Entries[:l.entries]
	return cmp.Or(l.storedLog.Append(b), errPowerLoss)
}
