package core

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kvorum/kvorum/replica/group"
)

// TransferToAny makes a leader transfer leadership to the first voter that responds and has all
// committed entries. Other members ignore it.
type TransferToAny struct{}

func (TransferToAny) event() {}

// transfer decides when a requested leadership transfer starts.
//
// Raft drops proposals from the start of a transfer until it succeeds or an election timeout has
// passed. Earlier responses do not show that the target is still running: during a rolling restart,
// the member that has just stopped is both recently active and up to date. The leader therefore
// sends a heartbeat, and keeps serving until the target has responded and has caught up.
type transfer struct {
	// The latest request. It expires with its term, or after an election timeout.
	to          group.MemberID // 0 accepts any voter
	term        uint64
	requestedAt int    // Core.ticks
	index       uint64 // the entry that the target must have
	waiting     bool   // Raft's transfer has not started

	heartbeatDue bool
}

// request handles a local or a forwarded request.
func (t *transfer) request(c *Core, to group.MemberID) {
	status := c.node.BasicStatus()
	if status.RaftState != raft.StateLeader || to == c.id {
		if t.waiting = false; to != 0 {
			c.node.TransferLeader(uint64(to)) // forwards the request, or aborts a transfer
		}
		return
	}
	// A retry keeps its index, which a target that lags under a constant load does reach.
	if to != t.to || status.GetTerm() != t.term || c.ticks-t.requestedAt > 2*c.electionTicks {
		t.index = status.GetCommit()
	}
	t.to, t.term, t.requestedAt = to, status.GetTerm(), c.ticks
	t.waiting = to != 0 || status.LeadTransferee == raft.None
	t.heartbeatDue = true
}

// accepts reports whether a request is waiting for a response from the member.
func (t *transfer) accepts(c *Core, id group.MemberID) bool {
	if !t.waiting {
		return false
	}
	status := c.node.BasicStatus()
	t.waiting = status.RaftState == raft.StateLeader && status.GetTerm() == t.term &&
		c.ticks-t.requestedAt <= c.electionTicks
	return t.waiting && (t.to == 0 || t.to == id) && id != c.id && c.config.IsVoter(id) &&
		!id.IsWitness()
}

// appendHeartbeats appends a heartbeat for each possible target of a new request.
func (t *transfer) appendHeartbeats(c *Core, out []*raftpb.Message) []*raftpb.Message {
	if !t.heartbeatDue {
		return out
	}
	t.heartbeatDue = false
	c.node.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if t.accepts(c, group.MemberID(id)) {
			m := &raftpb.Message{
				Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(c.id)), To: new(id),
				Term: new(t.term), Commit: new(min(pr.Match, uint64(c.known.Committed))),
			}
			c.stamp(m)
			out = append(out, m)
		}
	})
	return out
}

// observe starts the transfer if m, which Raft has handled, shows that its sender can take over.
func (t *transfer) observe(c *Core, m *raftpb.Message) {
	if !t.accepts(c, group.MemberID(m.GetFrom())) || m.GetTerm() != t.term ||
		m.GetType() != raftpb.MsgHeartbeatResp && m.GetType() != raftpb.MsgAppResp {
		return
	}
	if pr := c.node.Status().Progress[m.GetFrom()]; pr.State == tracker.StateReplicate &&
		pr.Match >= t.index {
		t.waiting = false
		c.node.TransferLeader(m.GetFrom())
	}
}

// peerDown resumes serving, and waits again, if the target has exited during the transfer.
func (t *transfer) peerDown(c *Core, id group.MemberID) {
	if c.node.BasicStatus().LeadTransferee == uint64(id) {
		c.node.TransferLeader(uint64(c.id))
		t.waiting, t.heartbeatDue = true, true
	}
}
