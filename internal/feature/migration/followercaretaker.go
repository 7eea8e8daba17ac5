package migration

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// maxHeldBytes limits the proposals that wait for the end of a leadership transfer or a cutover.
// Further proposals are dropped.
const maxHeldBytes = 16 << 20

// caretaker is the leader role of a Kvorum member in etcd's protocol. A caretaker serves writes and
// reads like any leader, and transfers leadership as soon as an etcd voter can take it.
type caretaker struct {
	term  group.Term // the last term that this member led
	since int        // the tick at which it became the leader
	// previous is the last other leader. It may have transferred leadership in order to stop.
	previous group.MemberID
	// transferBy is the tick at which the caretaker aborts its transfer, or 0 if there is none.
	// retryAt is the earliest tick for the next transfer.
	transferBy, retryAt int
	// held has the proposals that Raft would drop because of a transfer, or that would delay the
	// cutover.
	held      []*raftpb.Message
	heldBytes int
}

// propose handles a MsgProp from any member, including this one.
func (t *caretaker) propose(c *followerCore, m *raftpb.Message) {
	status := c.node.BasicStatus()
	leading := status.RaftState == raft.StateLeader
	switch {
	case m.GetTerm() != 0 && (!leading || m.GetTerm() != status.GetTerm()):
		// The proposal was for one term only; see proposals.
	case len(m.GetEntries()) == 0:
	case leading && (status.LeadTransferee != raft.None || c.cutover.sealing):
		if size := proto.Size(m); t.heldBytes+size <= maxHeldBytes {
			t.held, t.heldBytes = append(t.held, m), t.heldBytes+size
		}
	default:
		_ = c.node.Step(m)
	}
}

func (t *caretaker) step(c *followerCore) {
	status := c.node.BasicStatus()
	leader := group.MemberID(status.Lead)
	if leader != c.id || status.LeadTransferee == raft.None {
		t.transferBy = 0
	}
	switch {
	case leader == 0:
		return
	case leader != c.id:
		t.previous = leader
	case t.term != c.term():
		t.term, t.since = c.term(), c.ticks
		// A stopping etcd leader polls for its successor, and blocks if it never sees it lead.
		t.retryAt = c.ticks + c.fraction(2)
	case t.transferBy != 0 && c.ticks >= t.transferBy:
		c.node.TransferLeader(uint64(c.id)) // aborts the transfer
	case status.LeadTransferee == raft.None && c.ticks >= t.retryAt && !c.cutover.sealing:
		if to := t.successor(c); to != 0 {
			c.node.TransferLeader(uint64(to))
			t.transferBy, t.retryAt = c.ticks+c.fraction(2), c.ticks+2*c.electionTicks
		}
	}
	if len(t.held) > 0 && c.node.BasicStatus().LeadTransferee == raft.None && !c.cutover.sealing {
		held := t.held
		t.held, t.heldBytes = nil, 0
		for _, m := range held {
			t.propose(c, m)
		}
	}
}

// successor returns an etcd voter that has caught up, or 0 if there is none.
func (t *caretaker) successor(c *followerCore) group.MemberID {
	var best core.Progress
	for _, p := range c.progress() {
		mayBeStopping := p.Member == t.previous && c.ticks < t.since+2*c.electionTicks
		if c.peers[p.Member].kind == Etcd && !p.Learner && p.Recent && !mayBeStopping &&
			p.Match > best.Match {
			best = p
		}
	}
	return best.Member
}

// maxRecentLag is the number of committed entries that a member may lack and still count as caught
// up.
const maxRecentLag = 1000

// progress returns the progress of all members in ascending ID order, or nil if this member is not
// the leader.
func (c *followerCore) progress() (all []core.Progress) {
	if c.leader() != c.id {
		return nil
	}
	committed := uint64(c.committed())
	c.node.WithProgress(func(raw uint64, kind raft.ProgressType, pr tracker.Progress) {
		id := group.MemberID(raw)
		p := core.Progress{
			Member: id, Match: group.Index(pr.Match), Learner: kind == raft.ProgressTypeLearner,
			Active:      id == c.id || c.isResponsive(id),
			Replicating: pr.State == tracker.StateReplicate,
		}
		p.Recent = p.Active && pr.Match > 0 && pr.Match+maxRecentLag >= committed &&
			(p.Replicating || pr.Match >= committed)
		all = append(all, p)
	})
	return all
}

// transfer requests a leadership transfer, and reports whether there is a target. If to is 0, a
// leader chooses an etcd voter, or else the most up-to-date voter.
func (c *followerCore) transfer(to group.MemberID) bool {
	if to == 0 {
		to = c.caretaker.successor(c)
	}
	if to == 0 {
		var match group.Index
		for _, p := range c.progress() {
			if p.Member != c.id && p.Active && !p.Learner && p.Match >= match {
				to, match = p.Member, p.Match
			}
		}
	}
	if to != 0 && !c.cutover.begun {
		c.node.TransferLeader(uint64(to))
	}
	return to != 0
}
