package core

import (
	"log/slog"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// ForwardTimeouts is the lifetime of a forwarded proposal, in election timeouts on the leader's
// clock. The leader drops an older one, whose callers may have timed out long ago (invariant R31).
//
// Members have no common clock. The leader therefore stamps its heartbeats and appends with its
// tick count, and a follower returns the latest stamp with each proposal. The proposal cannot be
// older than that stamp. Stamps travel in RejectHint, which Raft does not use in these messages, so
// a release without stamps ignores them. Its own proposals have none, and never expire.
const ForwardTimeouts = 7

// forwardBytesPerTimeout is the size for which a proposal lives one more election timeout, up to
// Config.WaitTicks. A large command could otherwise never cross a narrow link.
const forwardBytesPerTimeout = 64 << 10

// lateWarningTimeouts is the minimum number of election timeouts between two warnings.
const lateWarningTimeouts = 60

// forwarding is the state with which a leader filters forwarded proposals.
type forwarding struct {
	waitTicks int // Config.WaitTicks
	log       *slog.Logger
	// nextWarning is the earliest tick at which another late proposal is logged.
	nextWarning int

	stamp termIndex // follower: the latest tick count that a leader has sent
	// appended holds, for each follower, the batch up to which the leader's log has all its batches
	// in order. It is reset in each term.
	appended map[group.MemberID]group.Origin
}

// stamp stamps an outgoing message. A proposal's stamp has the term in its upper half.
func (c *Core) stamp(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat:
		m.RejectHint = new(uint64(c.ticks))
	case raftpb.MsgProp:
		ticks := uint32(c.forwarding.stamp.in(c.known.Term))
		m.RejectHint = new(uint64(c.known.Term)<<32 | uint64(ticks))
	}
}

func (f *forwarding) noteStamp(m *raftpb.Message) {
	if t := m.GetType(); t == raftpb.MsgApp || t == raftpb.MsgHeartbeat {
		f.stamp.advance(group.Term(m.GetTerm()), group.Index(m.GetRejectHint()))
	}
}

// isExpired reports whether a forwarded proposal is too old, or was sent in another term.
func (c *Core) isExpired(m *raftpb.Message) bool {
	stamp := m.GetRejectHint()
	if stamp == 0 {
		return false
	}
	if uint32(stamp>>32) != uint32(c.node.BasicStatus().GetTerm()) {
		return true
	}
	f, size := &c.forwarding, 0
	for _, e := range m.GetEntries() {
		size += len(e.GetData())
	}
	least := ForwardTimeouts * c.electionTicks
	lifetime := least + size/forwardBytesPerTimeout*c.electionTicks
	if f.waitTicks > 0 {
		lifetime = min(lifetime, max(f.waitTicks, least))
	}
	age := uint64(uint32(c.ticks) - uint32(stamp))
	if age <= uint64(lifetime) {
		return false
	}
	if c.ticks >= f.nextWarning {
		f.nextWarning = c.ticks + lateWarningTimeouts*c.electionTicks
		f.log.Warn("dropped a forwarded proposal that arrived too late; "+
			"check the link from that member",
			"from", group.MemberID(m.GetFrom()).String(), "bytes", size, "age-ticks", age)
	}
	return true
}

// acceptForwarded passes a follower's proposal to Raft, without the batches that this leader has
// appended already. Every member would otherwise receive and store each retransmission.
func (c *Core) acceptForwarded(m *raftpb.Message) {
	from := group.MemberID(m.GetFrom())
	last := c.forwarding.appended[from]
	entries := slices.DeleteFunc(slices.Clone(m.GetEntries()), func(e *raftpb.Entry) bool {
		b, ok := batchHeader(e)
		switch {
		case !ok || b.Origin.Member != from:
		case b.Origin.Boot == last.Boot && b.Origin.Seq <= last.Seq:
			return true
		case b.Origin.Boot == last.Boot && b.Origin.Seq == last.Seq+1, !b.Pipelined,
			c.storage.current().IsNext(b.Origin):
			last = b.Origin
		}
		return false
	})
	m = &raftpb.Message{Type: m.Type, From: m.From, To: m.To, Entries: entries}
	if len(entries) == 0 || c.node.Step(m) != nil {
		return // the sender retries what Raft has dropped
	}
	if c.forwarding.appended == nil {
		c.forwarding.appended = make(map[group.MemberID]group.Origin)
	}
	c.forwarding.appended[from] = last
}

// batchHeader returns the batch in e without its commands, if e holds a batch.
func batchHeader(e *raftpb.Entry) (group.Batch, bool) {
	if e.GetType() != raftpb.EntryNormal {
		return group.Batch{}, false
	}
	return group.BatchHeader(e.GetData())
}
