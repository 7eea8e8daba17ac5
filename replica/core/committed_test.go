package core

import (
	"log/slog"
	"testing"

	"github.com/cockroachdb/datadriven"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// membersOf starts n members and elects the first.
func membersOf(t *testing.T, n string) *world {
	w := &world{t: t}
	w.cmdMembers(&datadriven.TestData{CmdArgs: []datadriven.CmdArg{{Key: "n", Vals: []string{n}}}})
	w.step(w.members[0], Campaign{})
	w.settle()
	return w
}

// TestRestartAppliesOldChanges restarts a member whose log has two unapplied configuration changes.
// The first is committed, and the member must apply it before campaigning, or it would elect itself
// in an obsolete configuration.
func TestRestartAppliesOldChanges(t *testing.T) {
	log, err := raftlog.Create(raftlog.Options{
		FS: vfs.NewMem(), Dir: "log", Identity: raftlog.Identity{Cluster: 1, Member: 2},
		SegmentSizeBytes: 1 << 16, Logger: slog.New(slog.DiscardHandler),
	}, raftlog.Snapshot{Index: 10, Term: 5})
	if err != nil {
		t.Fatal(err)
	}
	change := func(c group.ProposedChange) []byte {
		b, err := c.Encode()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	swap := group.ProposedChange{Origin: group.Origin{Member: 2, Boot: 1, Seq: 1},
		Reconfiguration: group.Reconfiguration{
			If: 1, Add: []group.MemberID{6}, Remove: []group.MemberID{2},
		}}
	entry := func(index uint64, kind raftpb.EntryType, data []byte) *raftpb.Entry {
		return &raftpb.Entry{Index: new(index), Term: new(uint64(5)), Type: kind.Enum(), Data: data}
	}
	if err := log.Append(raftlog.Batch{
		Sync: true, HardState: &raftpb.HardState{Term: new(uint64(5))}, Entries: []*raftpb.Entry{
			entry(11, raftpb.EntryNormal, nil), entry(12, raftpb.EntryConfChangeV2, change(swap)),
			entry(13, raftpb.EntryNormal, nil),
			entry(14, raftpb.EntryConfChangeV2, nil), entry(15, raftpb.EntryNormal, nil),
		},
	}); err != nil {
		t.Fatal(err)
	}
	state := &words{
		pos: group.Position{
			Index: 10, Term: 5, ConfigIndex: 1,
			Sessions: map[group.MemberID]group.Session{6: {Boot: 1, Seq: 1}},
			Config: group.Configuration{
				Voters: []group.MemberID{2}, Learners: []group.MemberID{6},
			},
		},
	}
	c, err := New(Config{
		ID: 2, Log: log, Position: state.pos, CurrentPosition: state.Position, ElectionTicks: 10,
		HeartbeatTicks: 1,
		Logger:         slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	fx, err := c.Step(Campaign{})
	if err != nil {
		t.Fatal(err)
	}
	if s := c.Status(); s.Committed != 12 || s.Role != Follower || len(fx.Applies) != 1 ||
		len(fx.Messages) != 0 {
		t.Fatalf("committed %d, %s, %d applies, messages %v; want 12 committed and to be "+
			"applied, and no candidate", s.Committed, s.Role, len(fx.Applies), fx.Messages)
	}
}

// TestTransferIsNotForwarded sends a follower a transfer request that another follower has already
// forwarded. Raft would forward it again and panic because it has a term.
func TestTransferIsNotForwarded(t *testing.T) {
	w := membersOf(t, "3")
	fx, err := w.members[1].core.Step(Receive{Messages: []*raftpb.Message{
		{
			Type: raftpb.MsgTransferLeader.Enum(), From: new(uint64(3)), To: new(uint64(2)),
			Term: new(uint64(w.members[1].core.Status().Term)),
		},
	}})
	if err != nil || len(fx.Messages) != 0 {
		t.Fatalf("a follower forwarded %v, %v", fx.Messages, err)
	}
}

// TestSingleVoterReadWaitsForCommit requests a read index from a single-voter leader before an
// entry of its term is committed. Raft would respond immediately with a commit index that may be
// stale.
func TestSingleVoterReadWaitsForCommit(t *testing.T) {
	state := &words{
		pos: group.Position{
			Index: 1, Term: 1, ConfigIndex: 1,
			Config: group.Configuration{Voters: []group.MemberID{1}, Learners: []group.MemberID{2}},
		},
	}
	m := &member{id: 1, fs: vfs.NewMem(), state: state}
	var err error
	if m.log, err = raftlog.Create(m.options(), raftlog.Snapshot{Index: 1, Term: 1}); err != nil {
		t.Fatal(err)
	}
	if err := m.start(); err != nil {
		t.Fatal(err)
	}
	w := &world{t: t, members: []*member{m}, cut: map[group.MemberID]bool{2: true}}
	w.step(m, Campaign{})
	for m.core.Status().Role != Leader {
		w.writeLog(m)
	}
	ask := Receive{
		Messages: []*raftpb.Message{
			{
				Type: raftpb.MsgReadIndex.Enum(), From: new(uint64(2)), To: new(uint64(1)),
				Entries: []*raftpb.Entry{{Data: []byte("ctx")}},
			},
		},
	}
	answers := func() (n int) {
		fx, err := m.core.Step(ask)
		if err != nil {
			t.Fatal(err)
		}
		for _, msg := range fx.Messages {
			if msg.GetType() == raftpb.MsgReadIndexResp {
				n++
			}
		}
		return n
	}
	if n := answers(); n != 0 {
		t.Error("the leader responded before an entry of its term was committed")
	}
	w.settle()
	if n := answers(); n != 1 {
		t.Errorf("%d responses after the commit, want 1", n)
	}
}

// TestCommitIsAnnounced checks that a follower without a leader announces a committed entry to
// another follower that has the entry.
func TestCommitIsAnnounced(t *testing.T) {
	w := membersOf(t, "3")
	third := w.members[2]
	w.step(w.members[0], Propose{Commands: [][]byte{[]byte("x")}})
	for _, m := range w.members { // the third member gets the entry but not the commit index
		w.writeLog(m)
		if m == third {
			w.cut[third.id] = true
		}
	}
	w.settle()
	last, err := third.log.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	term, err := third.log.Term(last)
	if err != nil {
		t.Fatal(err)
	}
	before := third.core.Status().Committed
	told := func(index, term uint64) Receive {
		return Receive{
			Messages: []*raftpb.Message{
				{
					Type: msgCommitted.Enum(), From: new(uint64(2)), To: new(uint64(3)),
					Index: new(index), LogTerm: new(term),
				},
			},
		}
	}
	if uint64(before) >= last {
		last++ // already known to be committed, so announce a missing entry instead
	}
	w.step(third, told(last, term+1), told(last+1, term))
	if got := third.core.Status().Committed; got != before {
		t.Fatalf("an entry that the member does not have moved the commit index to %d from %d", got,
			before)
	}
	w.cut = map[group.MemberID]bool{}
	var messages []*raftpb.Message
	second := w.members[1]
	for range 3 * 10 {
		fx, err := second.core.Step(Tick{})
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range fx.Messages {
			if m.GetType() == msgCommitted && m.GetTo() == 3 {
				messages = append(messages, m)
			}
		}
	}
	if len(messages) == 0 {
		t.Fatal("a follower without a leader announced nothing")
	}
	for _, m := range messages {
		if err := CheckMessage(m, 2, 3); err != nil {
			t.Error(err)
		}
	}
	w.step(third, Receive{Messages: messages})
	if got, want := third.core.Status().Committed, group.Index(messages[0].GetIndex()); got < want {
		t.Errorf("commit index is %d, want at least %d", got, want)
	}
}

// TestAnnouncerIsNotTakenForLeader checks that a member does not adopt the sender of msgCommitted
// as its leader. If it did, it would reject the sender's vote requests.
func TestAnnouncerIsNotTakenForLeader(t *testing.T) {
	log, err := raftlog.Create(raftlog.Options{
		FS: vfs.NewMem(), Dir: "log", Identity: raftlog.Identity{Cluster: 1, Member: 2},
		SegmentSizeBytes: 1 << 16, Logger: slog.New(slog.DiscardHandler),
	}, raftlog.Snapshot{Index: 10, Term: 5})
	if err != nil {
		t.Fatal(err)
	}
	if err := log.Append(raftlog.Batch{
		Sync: true, HardState: &raftpb.HardState{Term: new(uint64(5))}, Entries: []*raftpb.Entry{
			{Index: new(uint64(11)), Term: new(uint64(5))},
			{Index: new(uint64(12)), Term: new(uint64(5))},
		},
	}); err != nil {
		t.Fatal(err)
	}
	state := &words{
		pos: group.Position{
			Index: 10, Term: 5, ConfigIndex: 1,
			Config: group.Configuration{Voters: []group.MemberID{1, 2, 3}},
		},
	}
	c, err := New(Config{
		ID: 2, Log: log, Position: state.pos, CurrentPosition: state.Position, ElectionTicks: 10,
		HeartbeatTicks: 1,
		Logger:         slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	_, err = c.Step(Receive{Messages: []*raftpb.Message{
		{
			Type: msgCommitted.Enum(), From: new(uint64(3)), To: new(uint64(2)),
			Index: new(uint64(12)), LogTerm: new(uint64(5)),
		},
	}})
	if s := c.Status(); err != nil || s.Committed != 12 || s.Leader != 0 {
		t.Fatalf("committed %d, leader %s, %v; want 12 and no leader", s.Committed, s.Leader, err)
	}
}

// TestSnapshotOvertakesAChange delivers a snapshot while an earlier configuration change is being
// applied. Raft already has the snapshot's configuration and must not be given the older one.
func TestSnapshotOvertakesAChange(t *testing.T) {
	voters := []group.MemberID{1, 2, 3}
	joint := group.Configuration{
		Voters: voters, VotersOutgoing: voters, Learners: []group.MemberID{7}, AutoLeave: true,
	}
	left := group.Configuration{Voters: voters, Learners: []group.MemberID{7}}
	log, err := raftlog.Create(raftlog.Options{
		FS: vfs.NewMem(), Dir: "log", Identity: raftlog.Identity{Cluster: 1, Member: 7},
		SegmentSizeBytes: 1 << 16, Logger: slog.New(slog.DiscardHandler),
	}, raftlog.Snapshot{Index: 10, Term: 5})
	if err != nil {
		t.Fatal(err)
	}
	at := group.Position{Index: 10, Term: 5, ConfigIndex: 10, Config: joint}
	c, err := New(Config{
		ID: 7, Log: log, Position: at, CurrentPosition: func() group.Position { return at },
		ElectionTicks: 10, HeartbeatTicks: 1,
		Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	state := &raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), From: new(uint64(1)), To: new(uint64(7)), Term: new(uint64(5)),
		Snapshot: &raftpb.Snapshot{
			Metadata: &raftpb.SnapshotMetadata{
				Index: new(uint64(20)), Term: new(uint64(5)), ConfState: left.ConfState(),
			},
		},
	}
	applied := Applied{Position: group.Position{Index: 11, Term: 5, ConfigIndex: 11, Config: left},
		Changes: []configChange{{index: 11, change: &raftpb.ConfChangeV2{}, config: left}}}
	fx, err := c.Step(Receive{Messages: []*raftpb.Message{state}}, applied)
	if err != nil || len(fx.Appends) != 1 || fx.Appends[0].Snapshot() != 20 {
		t.Fatalf("%d appends, %v; want the snapshot at index 20 to be accepted", len(fx.Appends),
			err)
	}
}

// TestCommitIsSavedWithTheNextEntry sends one command at a time, so that Raft never reports a new
// commit index together with entries. After a crash, only a saved commit index keeps a reverted
// leader from overwriting the earlier commands.
func TestCommitIsSavedWithTheNextEntry(t *testing.T) {
	w := membersOf(t, "3")
	for range 3 {
		committed := w.members[0].core.Status().Committed
		w.step(w.members[0], Propose{Commands: [][]byte{[]byte("x")}})
		w.settle()
		for _, m := range w.members {
			if saved := group.Index(m.log.HardState().GetCommit()); saved < committed {
				t.Errorf("member %s has saved the commit index %d, want %d", m.id, saved, committed)
			}
		}
	}
}

func TestTransferRequestOfAnEarlierTermIsIgnored(t *testing.T) {
	for age, leader := range []group.MemberID{3, 1} {
		w := membersOf(t, "3")
		first := w.members[0]
		w.step(first, Receive{Messages: []*raftpb.Message{{
			Type: raftpb.MsgTransferLeader.Enum(), From: new(uint64(3)), To: new(uint64(1)),
			Term: new(uint64(first.core.Status().Term) - uint64(age)),
		}}})
		if w.settle(); first.core.Status().Leader != leader {
			t.Errorf("after a request from %d terms ago: %+v", age, first.core.Status())
		}
	}
}
