package driver

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Receive queues messages from a peer. If the inbox is full they are dropped, as if lost in the
// network.
func (m *Member) Receive(from group.MemberID, msgs []*raftpb.Message) {
	m.recordContact(from)
	good := msgs[:0:0] // the caller keeps its slice, and the loop filters this one in place
	for _, msg := range msgs {
		if err := core.CheckMessage(msg, from, m.cfg.ID); err != nil {
			m.cfg.Logger.Warn("dropped an invalid Raft message", "from", from.String(),
				"error", err)
			continue
		}
		// Snapshots must arrive through ReceiveSnapshot, which stages their contents first.
		if msg.GetType() != raftpb.MsgSnap && !m.exceedsLogLimit(msg) && m.disk.admit(msg) {
			good = append(good, msg)
		}
	}
	if len(good) == 0 {
		return
	}
	size := messagesBytes(good)
	waiting := m.inboxBytes.Add(size)
	// An empty inbox accepts a delivery of any size, which could otherwise never arrive.
	overflows := waiting > m.cfg.Limits.InboxBytes && waiting > size
	if overflows {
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
