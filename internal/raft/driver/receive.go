package driver

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Receive queues messages from a peer. If the inbox is full they are dropped, as if lost in the
// network.
func (m *Member) Receive(from group.MemberID, msgs []*raftpb.Message) {
	m.recordContact(from)
	good := msgs[:0:0]
	for _, msg := range msgs {
		if err := core.CheckMessage(msg, from, m.cfg.ID); err != nil {
			m.cfg.Logger.Warn("dropped an invalid Raft message", "from", from.String(),
				"error", err)
			continue
		}
		// Snapshots must arrive through ReceiveSnapshot.
		if msg.GetType() != raftpb.MsgSnap && !m.exceedsBacklog(msg) {
			good = append(good, msg)
		}
	}
	if len(good) == 0 {
		return
	}
	size := messagesBytes(good)
	if waiting := m.inboxBytes.Add(size); waiting > m.cfg.Limits.InboxBytes && waiting > size {
		m.inboxBytes.Add(-size) // the sender will retry
		return
	}
	m.Inbox.put(Item{from: from, messages: good, bytes: size})
}

// messagesBytes estimates the memory used by msgs.
func messagesBytes(msgs []*raftpb.Message) int64 {
	size := int64(0)
	for _, msg := range msgs {
		size += messageOverheadBytes
		for _, e := range msg.GetEntries() {
			size += int64(len(e.GetData())) + messageOverheadBytes
		}
	}
	return size
}

// messageOverheadBytes is the estimated memory overhead of a message or entry.
const messageOverheadBytes = 256

// ReceiveSnapshot stages a snapshot and passes it to Raft. The returned channel is closed when the
// snapshot is installed or rejected. The next call must wait until then.
func (m *Member) ReceiveSnapshot(
	from group.MemberID, msg *raftpb.Message, r io.Reader,
) (settled <-chan struct{}, err error) {
	if err := core.CheckMessage(msg, from, m.cfg.ID); err != nil {
		return nil, err
	}
	meta := msg.GetSnapshot().GetMetadata()
	pos := group.Position{
		Index: group.Index(meta.GetIndex()), Term: group.Term(meta.GetTerm()),
		Config: group.ConfigurationOf(meta.GetConfState()),
	}
	if have := m.applier.Position().Index; pos.Index <= have {
		// The leader has missed this member's progress, perhaps because a response was lost in a
		// crash. Let Raft respond, or the leader would resend the snapshot forever.
		m.Inbox.put(Item{from: from, messages: []*raftpb.Message{msg}})
		return nil, fmt.Errorf("snapshot at index %d is stale: this member has already applied "+
			"index %d",
			pos.Index, have)
	}
	if err := m.cfg.StateMachine.Stage(pos, r); err != nil {
		return nil, fmt.Errorf("failed to stage snapshot at index %d: %w", pos.Index, err)
	}
	if n, err := io.ReadFull(r, make([]byte, 1)); !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("failed to stage snapshot at index %d: expected end of stream, "+
			"read %d more "+
			"bytes: %w",
			pos.Index, n, errors.Join(err, group.ErrMalformed))
	}
	m.cfg.Logger.Info("received snapshot", "from", from.String(), "index", pos.Index)
	done := make(chan struct{})
	m.Inbox.put(Item{from: from, received: msg, settle: sync.OnceFunc(func() { close(done) })})
	return done, nil
}

// stepSnapshot steps a MsgSnap by itself, to find out whether Raft accepts the snapshot.
func (l *Loop) stepSnapshot(item Item) error {
	if err := l.step(); err != nil {
		return err
	}
	if !l.screen(item.from, item.received) {
		item.settle()
		return nil
	}
	fx, err := l.core.Step(core.Receive{Messages: forRaft(item.received)})
	if err != nil {
		return err
	}
	l.settle = item.settle
	taken := false
	for _, a := range fx.Appends {
		taken = taken || a.Snapshot() != 0
	}
	if !taken {
		l.settled()
	}
	return l.dispatch(fx)
}

// noteInstalled resolves pending requests if e reports an installed snapshot.
func (l *Loop) noteInstalled(e core.Event) {
	if w, ok := e.(core.LogWritten); ok && w.Installed != nil {
		l.cfg.Logger.Info("applied snapshot", "index", w.Installed.Index, "term", w.Installed.Term)
		l.noteReplaced(*w.Installed)
		l.settled()
	}
}

// noteReplaced resolves the pending requests that a new state at pos includes, and ends a
// suspension.
func (l *Loop) noteReplaced(pos group.Position) {
	if s := pos.Sessions[l.cfg.ID]; s.Boot == l.cfg.Log.Boot() {
		l.proposals.lost(s.Seq)
	}
	l.changes.installed(pos)
	l.suspended = false
}

func (l *Loop) settled() {
	if l.settle != nil {
		l.settle()
		l.settle = nil
	}
}

// Unreachable reports that messages to a member were lost.
func (m *Member) Unreachable(id group.MemberID) {
	m.Inbox.put(Item{event: core.Unreachable{Member: id}})
}

// PeerDown reports that a member's process appears to have exited.
func (m *Member) PeerDown(id group.MemberID) {
	if id == m.Leadership().Leader {
		m.cfg.Logger.Info("leader is down: its connections are closed and it refuses new ones, "+
			"or it has restarted", "leader", id.String())
	}
	m.Inbox.put(Item{event: core.PeerDown{Member: id}})
}

// PeerUp reports that a member is running again after PeerDown.
func (m *Member) PeerUp(id group.MemberID) { m.Inbox.put(Item{event: core.PeerUp{Member: id}}) }

// SnapshotSent reports the result of a snapshot transfer.
func (m *Member) SnapshotSent(id group.MemberID, err error) {
	if err != nil {
		m.cfg.Logger.Warn("failed to send snapshot", "to", id.String(), "error", err)
	}
	m.sends.end(id, err == nil)
	m.Inbox.put(Item{event: core.SnapshotSent{Member: id, OK: err == nil}})
}
