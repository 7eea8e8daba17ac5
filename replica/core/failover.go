package core

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// failover replaces a leader whose process has exited, without waiting for an election timeout
// (invariant R34).
//
// A voter that receives PeerDown for its leader starts a pre-vote at once. That alone is harmless
// if the report is wrong: members that still follow the leader ignore the request, so a new term
// requires a quorum of members that have all lost the leader.
//
// All survivors start at the same moment, so under Raft's rules they would all win the pre-vote and
// then split the vote. Staggering them would need a delay longer than the round trip, and a second
// attempt whenever the first candidate has the shorter log. Instead, the pre-vote requests, which
// carry each sender's last log position, serve to agree on one candidate:
//
//   - Candidates are ranked by their logs, and then by the lowest ID.
//   - A member responds only to the best candidate, and only if that candidate outranks it.
//   - It first waits for the requests of all voters that are up, but only until the next tick.
//   - A member that is outranked ignores the pre-votes that it receives.
//   - A request that arrives before the local PeerDown is kept, because Raft would discard it.
//
// These rules only delay, repeat and drop pre-vote messages, which Raft tolerates. They apply for
// half an election timeout, so they have ended when the first regular election starts.
type failover struct {
	down     []group.MemberID // members that are reported down
	requests []preVote        // the latest recent request of each other voter

	// The other fields describe the failover in progress. leader is zero if there is none.
	leader group.MemberID // the leader that was reported down
	term   uint64         // its term
	began  int            // Core.ticks at the time of the report
	// own is this member's latest request. It is nil if Raft has not campaigned, for example
	// because a configuration change has yet to be applied.
	own *raftpb.Message
	// isolated is set if the members that are up did not form a quorum at some point. The fault may
	// then be a proxy that all members share, and the first two to reconnect must not depose the
	// leader.
	isolated bool
}

// preVote is a pre-vote request from another voter.
type preVote struct {
	message  *raftpb.Message
	received int // Core.ticks on arrival
	answered bool
}

// preVoteTicks is how long a request is kept. A candidate repeats its request at every tick.
const preVoteTicks = 2

// peerDown handles a PeerDown event.
func (f *failover) peerDown(c *Core, id group.MemberID) {
	f.down = slices.DeleteFunc(f.down, func(other group.MemberID) bool {
		return other == id || !c.config.Contains(other)
	})
	f.down = append(f.down, id)
	status := c.node.BasicStatus()
	begins := group.MemberID(status.Lead) == id && id != c.id && c.config.IsVoter(c.id)
	if begins {
		f.leader, f.term, f.began = id, status.GetTerm(), c.ticks
		f.own, f.isolated = nil, false
		_ = c.node.ForgetLeader()
	}
	f.isolated = f.isolated || !c.config.IsQuorum(f.survivors(c)...)
	if begins && !f.isolated {
		c.campaign()
	}
}

// peerUp handles a PeerUp event. It does not end a failover, because a leader that has restarted is
// up but no longer leads.
func (f *failover) peerUp(id group.MemberID) {
	f.down = slices.DeleteFunc(f.down, func(other group.MemberID) bool { return other == id })
}

// survivors returns the voters that are expected to take part in the failover.
func (f *failover) survivors(c *Core) []group.MemberID {
	return slices.DeleteFunc(c.config.Members(), func(id group.MemberID) bool {
		return id == f.leader || !c.config.IsVoter(id) || slices.Contains(f.down, id)
	})
}

// ranking reports whether the rules for choosing a candidate apply.
func (f *failover) ranking(c *Core) bool {
	if f.leader == 0 || c.ticks-f.began > c.electionTicks/2 {
		return false
	}
	status := c.node.BasicStatus()
	return status.Lead == raft.None && status.GetTerm() == f.term
}

// tick discards old requests and repeats this member's own, which may have been lost.
func (f *failover) tick(c *Core) {
	f.requests = slices.DeleteFunc(f.requests, func(r preVote) bool {
		return c.ticks-r.received >= preVoteTicks
	})
	if c.ticks-f.began >= c.electionTicks {
		f.leader = 0
	}
	if f.ranking(c) && !f.isolated {
		c.campaign()
	}
	// Survivors that need a witness campaign once the leader has had time to reconnect.
	if f.leader != 0 && f.isolated && c.ticks-f.began == c.electionTicks/2+1 &&
		c.node.BasicStatus().GetTerm() == f.term && c.node.BasicStatus().Lead == raft.None &&
		len(c.witnesses.list) > 0 {
		c.campaign()
	}
}

// intercept records m if it is a pre-vote request, and reports whether to withhold it from Raft.
func (f *failover) intercept(c *Core, m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgPreVote:
		if m.GetTerm() != c.node.BasicStatus().GetTerm()+1 ||
			!c.config.IsVoter(group.MemberID(m.GetFrom())) {
			return false
		}
		f.requests = slices.DeleteFunc(f.requests, func(r preVote) bool {
			return r.message.GetFrom() == m.GetFrom()
		})
		f.requests = append(f.requests, preVote{message: m, received: c.ticks})
		return f.ranking(c)
	case raftpb.MsgPreVoteResp:
		return !m.GetReject() && f.ranking(c) && (f.isolated || f.favorite() != nil)
	}
	return false
}

// respond passes the best candidate's request to Raft if a response is due, and reports whether it
// did. It is called at the end of a step, with the messages that the step has produced.
func (f *failover) respond(c *Core, sent []*raftpb.Message) bool {
	if c.known.Leader != 0 {
		f.leader = 0
	}
	if !f.ranking(c) || f.isolated {
		return false
	}
	for _, m := range sent {
		if m.GetType() == raftpb.MsgPreVote {
			f.own = m
		}
	}
	best := f.favorite()
	if best == nil || best.answered || c.ticks == f.began && !f.heardFromAll(c) {
		return false
	}
	best.answered = true
	_ = c.node.Step(best.message)
	return true
}

// favorite returns the request of the best candidate, or nil if no candidate outranks this member.
func (f *failover) favorite() (best *preVote) {
	leading := f.own
	for i := range f.requests {
		r := &f.requests[i]
		if r.message.GetTerm() == f.term+1 && (leading == nil || outranks(r.message, leading)) {
			best, leading = r, r.message
		}
	}
	return best
}

// heardFromAll reports whether there is a request from every other survivor.
func (f *failover) heardFromAll(c *Core) bool {
	for _, id := range f.survivors(c) {
		if id != c.id && !slices.ContainsFunc(f.requests, func(r preVote) bool {
			return group.MemberID(r.message.GetFrom()) == id && r.message.GetTerm() == f.term+1
		}) {
			return false
		}
	}
	return true
}

// outranks reports whether the sender of pre-vote request a is a better candidate than that of b.
func outranks(a, b *raftpb.Message) bool {
	return cmp.Or(
		cmp.Compare(a.GetLogTerm(), b.GetLogTerm()),
		cmp.Compare(a.GetIndex(), b.GetIndex()),
		cmp.Compare(b.GetFrom(), a.GetFrom()),
	) > 0
}
