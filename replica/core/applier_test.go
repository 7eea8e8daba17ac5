package core

import (
	"errors"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

type ids = []group.MemberID

// numbered gives the entries term 1 and consecutive indexes.
func numbered(first uint64, entries ...*raftpb.Entry) []*raftpb.Entry {
	for i, e := range entries {
		e.Term, e.Index = new(uint64(1)), new(first+uint64(i))
	}
	return entries
}

// batchEntry returns a batch of one command that a member proposed in its first boot.
func batchEntry(from group.MemberID, seq uint64, word string) *raftpb.Entry {
	return &raftpb.Entry{Data: group.Batch{
		Origin: group.Origin{Member: from, Boot: 1, Seq: seq}, Commands: [][]byte{[]byte(word)},
	}.Encode()}
}

func (w *world) changeEntry(origin group.Origin, r group.Reconfiguration) *raftpb.Entry {
	data, err := group.ProposedChange{Origin: origin, Reconfiguration: r}.Encode()
	w.must(err)
	return &raftpb.Entry{Type: raftpb.EntryConfChangeV2.Enum(), Data: data}
}

func TestEntriesInASnapshotAreNotAppliedAgain(t *testing.T) {
	w := newWorld(t, 1)
	m := w.members[0]
	w.must(m.applier.Replay(numbered(1, batchEntry(1, 1, "a"), batchEntry(1, 2, "b"))))
	w.wantState("b", m)
}

func TestSkippedBatchesAreCounted(t *testing.T) {
	m := newWorld(t, 1).members[0]
	early := &raftpb.Entry{Data: group.Batch{
		Origin: group.Origin{Member: 1, Boot: 1, Seq: 3}, Pipelined: true,
	}.Encode()}
	out, err := m.applier.Apply([]Apply{{&raftpb.Message{Entries: numbered(2, early)}}})
	if err != nil || out.Skipped != 1 {
		t.Errorf("skipped %d, %v", out.Skipped, err)
	}
}

func TestConfigurationEntryEncodings(t *testing.T) {
	old, err := proto.Marshal(&raftpb.ConfChange{NodeId: new(uint64(2))})
	if err != nil {
		t.Fatal(err)
	}
	e := &raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Data: old}
	if change, err := configChangeOf(e); err != nil || len(change.GetChanges()) != 1 {
		t.Errorf("decoded %v, %v", change, err)
	}
	e.Data = []byte{0xff}
	if err := newWorld(t, 1).members[0].applier.Replay(numbered(2, e)); !errors.Is(err, ErrBroken) {
		t.Errorf("applied a malformed entry: %v", err)
	}
}

func TestImportedChanges(t *testing.T) {
	for context, want := range map[string]ids{"": {1}, "refuse": {1, 2}} {
		w := newWorld(t, 2)
		m := w.members[1]
		change := group.Reconfiguration{Remove: ids{2}, Context: []byte(context)}
		w.must(m.applier.Replay(numbered(2, w.changeEntry(group.Origin{}, change))))
		if got := m.applier.Position().Config.Voters; !slices.Equal(got, want) {
			t.Errorf("context %q: voters %v, want %v", context, got, want)
		}
	}
}

func TestSnapshotOfAnotherTermIsFatal(t *testing.T) {
	m := newWorld(t, 1).members[0]
	m.state.staged = &words{pos: group.Position{Index: 9, Term: 2}}
	meta := &raftpb.SnapshotMetadata{Index: new(uint64(9)), Term: new(uint64(3))}
	if _, err := m.applier.install(meta); !errors.Is(err, ErrBroken) {
		t.Errorf("got %v", err)
	}
}

// TestBeginAlone forces a new group on a member whose log holds its own removal, and another's.
func TestBeginAlone(t *testing.T) {
	w := newWorld(t, 3)
	m := w.members[0]
	origin := group.Origin{Member: 2, Boot: 1, Seq: 1}
	w.must(m.log.Append(raftlog.Batch{
		HardState: &raftpb.HardState{Term: new(uint64(4))},
		Entries: numbered(2,
			w.changeEntry(origin, group.Reconfiguration{If: 1, Remove: ids{1}}),
			w.changeEntry(origin, group.Reconfiguration{If: 2, Remove: ids{3}}),
			batchEntry(3, 1, "removed"), batchEntry(1, 1, "kept")),
	}))
	failure := errors.New("no space")
	if err := m.applier.BeginAlone(m.log, func() error { return failure }, nil); err != failure {
		t.Fatalf("continued without the note: %v", err)
	}
	w.must(m.applier.BeginAlone(singleEntries{m.log}, func() error { return nil }, nil))
	w.wantState("kept", m)
	p, hard := m.applier.Position(), m.log.HardState()
	if p.Index != 6 || p.Term != 5 || !slices.Equal(p.Config.Members(), ids{1}) ||
		hard.GetTerm() != 5 || hard.GetCommit() != 6 {
		t.Errorf("position %+v, hard state %v", p, hard)
	}
}

// singleEntries is a log whose entries are so large that each needs a read of its own.
type singleEntries struct{ Log }

func (l singleEntries) Entries(lo, hi, _ uint64) ([]*raftpb.Entry, error) {
	return l.Log.Entries(lo, hi, 0)
}

// TestInitialState restarts a member that has voted in the term of its last applied entry, and
// whose log ends with two configuration changes.
func TestInitialState(t *testing.T) {
	w := newWorld(t, 3)
	m, change := w.members[0], raftpb.EntryConfChangeV2.Enum()
	w.must(m.log.Append(raftlog.Batch{
		HardState: &raftpb.HardState{Term: new(uint64(1)), Vote: new(uint64(2))},
		Entries:   numbered(2, &raftpb.Entry{Type: change}, &raftpb.Entry{Type: change}),
	}))
	s := storage{log: singleEntries{m.log}, position: m.state.pos}
	hard, _, err := s.InitialState()
	if err != nil || hard.GetVote() != 2 || hard.GetCommit() != 2 {
		t.Errorf("got %v, %v", hard, err)
	}
}

// decliningWords is a state machine that never applies entries inline.
type decliningWords struct {
	*words
	err error
}

func (s decliningWords) ApplyQuick([]group.Entry, group.Position) (bool, error) {
	return false, s.err
}

func TestDeclinedEntriesAreNotApplied(t *testing.T) {
	for _, failure := range []error{nil, errors.New("I/O error")} {
		a := NewReplay(decliningWords{&words{}, failure})
		entries := numbered(1, &raftpb.Entry{})
		_, applied, err := a.ApplyQuick(Apply{&raftpb.Message{Entries: entries}})
		if applied || !errors.Is(err, failure) || a.Position().Index != 0 {
			t.Errorf("applied %t up to %d: %v, want %v", applied, a.Position().Index, err, failure)
		}
	}
}
