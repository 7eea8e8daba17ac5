package core

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// witnessCampaign is what a candidate tracks to obtain a witness's vote.
//
// A pre-vote only reads the record. The vote is a single write that also engages the witness for
// the new term: a candidate that needs the vote will need the acknowledgments too, and with a
// second write, two candidates could keep overtaking each other at a slow witness.
type witnessCampaign struct {
	request     *raftpb.Message  // Raft's latest vote or pre-vote request, or nil
	requestedAt int              // Core.ticks of the first request of that type and term
	granted     []group.MemberID // the members that have granted it, including this one
	preVoted    bool             // a witness has granted the pre-vote that led to the request
	contested   bool             // a member has rejected the request, which is for a vote

	rival   *raftpb.Message // the latest pre-vote request that outranks this member's
	rivalAt int             // Core.ticks on its arrival

	// ahead is the last voter that has rejected a pre-vote because it has a longer log, or 0.
	ahead   group.MemberID
	aheadAt int // Core.ticks at that time
}

const (
	// peerVoteTicks is how long the members have to grant a pre-vote before a witness is consulted.
	peerVoteTicks = 2
	// WitnessStartTimeouts is the number of election timeouts for which a member that has just
	// started waits for its peers, before it accepts the vote of a witness that is not engaged.
	WitnessStartTimeouts = 5
	// aheadTimeouts is the number of election timeouts for which a peer with a longer log counts as
	// reachable. It campaigns within that time.
	aheadTimeouts = 2
)

// begin records a request that Raft has addressed to a witness.
func (v *witnessCampaign) begin(c *Core, m *raftpb.Message) {
	if v.request.GetType() != m.GetType() || v.request.GetTerm() != m.GetTerm() {
		v.requestedAt, v.granted, v.contested = c.ticks, nil, false
		v.preVoted = v.preVoted && m.GetType() == raftpb.MsgVote
	}
	v.request = m
}

// lastEntry returns the end of the candidate's log.
func (v *witnessCampaign) lastEntry() termIndex {
	return termIndex{group.Term(v.request.GetLogTerm()), group.Index(v.request.GetIndex())}
}

// observe records the election messages that are passed to Raft. A member's vote for itself is
// among them once it is durable.
func (v *witnessCampaign) observe(c *Core, m *raftpb.Message) {
	var grants raftpb.MessageType
	switch m.GetType() {
	case raftpb.MsgPreVoteResp:
		grants = raftpb.MsgPreVote
		v.notePreVote(c, m)
	case raftpb.MsgVoteResp:
		grants = raftpb.MsgVote
		v.contested = v.contested ||
			m.GetReject() && v.request.GetType() == grants && v.request.GetTerm() == m.GetTerm()
	case raftpb.MsgPreVote:
		if v.request == nil || outranks(m, v.request) {
			v.rival, v.rivalAt = m, c.ticks
		}
		return
	default:
		return
	}
	from := group.MemberID(m.GetFrom())
	if v.request.GetType() == grants && v.request.GetTerm() == m.GetTerm() && !m.GetReject() &&
		c.config.IsVoter(from) && !slices.Contains(v.granted, from) {
		v.granted = append(v.granted, from)
	}
}

// notePreVote records what a response to a pre-vote shows about the sender's log. A member whose
// term is below the requested one rejects a pre-vote for no reason other than a longer log.
func (v *witnessCampaign) notePreVote(c *Core, m *raftpb.Message) {
	switch from := group.MemberID(m.GetFrom()); {
	case v.request.GetType() != raftpb.MsgPreVote:
	case m.GetReject() && m.GetTerm() < v.request.GetTerm():
		v.ahead, v.aheadAt = from, c.ticks
	case !m.GetReject() && from == v.ahead:
		v.ahead = 0
	}
}

// peerIsAhead reports whether a reachable voter has a longer log than this candidate. That voter
// can win with this member's vote. The witness cannot tell whether the difference was acknowledged:
// it was if this member's disk has been reverted (invariant R52).
//
// A rejection is sent only once the log is durable, so it never comes from a member whose disk has
// stalled. A request can, and therefore counts only until this member has known a leader.
func (ws *witnesses) peerIsAhead(c *Core) bool {
	v, recently := &ws.campaign, c.ticks-aheadTimeouts*c.electionTicks
	if v.ahead != 0 && v.aheadAt >= recently {
		return true
	}
	return !ws.hadLeader && v.rival != nil && v.rivalAt >= recently &&
		cmp.Or(cmp.Compare(v.rival.GetLogTerm(), v.request.GetLogTerm()),
			cmp.Compare(v.rival.GetIndex(), v.request.GetIndex())) > 0
}

// awaitsPeers reports whether this member has started too recently to conclude that its peers are
// down. There is no reason to wait if the record is engaged, and so names the member that has most.
//
// The first election also ignores the witness in a split vote. No write check has shown yet that
// the rivals share one record, and with a copy each, both would win (invariant R51).
func (ws *witnesses) awaitsPeers(c *Core, w *witness) bool {
	early := c.ticks < WitnessStartTimeouts*c.electionTicks &&
		!(w.record.Engaged && w.record.Term >= ws.campaign.lastEntry().term)
	return !ws.hadLeader && (early || ws.campaign.contested)
}

// repeatPreVote repeats a pre-vote once if too few members have granted it. A member ignores a
// request that arrives just before its own timeout, and with half of the voters down, waiting for
// the next one would double the failover time. After a start, the pre-vote is repeated regularly,
// so that a peer that starts later can reject it.
func (ws *witnesses) repeatPreVote(c *Core) {
	v := &ws.campaign
	waited := c.ticks - v.requestedAt
	if v.request.GetType() == raftpb.MsgPreVote && waited%ws.patience == 0 &&
		(!ws.hadLeader || waited == ws.patience && !ws.completeQuorum(c, v.granted...)) &&
		c.node.BasicStatus().RaftState == raft.StatePreCandidate {
		c.campaign()
	}
}

// advanceCandidate obtains the witness's pre-vote or vote, and reports whether it has stepped Raft.
func (ws *witnesses) advanceCandidate(c *Core, w *witness) bool {
	v := &ws.campaign
	term := group.Term(v.request.GetTerm())
	isVote := c.node.BasicStatus().RaftState == raft.StateCandidate
	switch {
	case v.request == nil || w.answered || isVote != (v.request.GetType() == raftpb.MsgVote):
		return false
	case isVote && w.engagedIn == term:
		w.answered = true
		w.respond(c, raftpb.MsgVoteResp, term, &raftpb.Message{})
		return true
	case !w.ready(c) || !ws.needsVote(c, isVote):
		return false
	}
	// The condition of the write protects a vote from a stale record. A pre-vote has no such
	// protection, and would start a term that later deposes a healthy leader.
	if w.version == "" || c.ticks-w.loadedAt > c.electionTicks ||
		!isVote && w.loadedAt < v.requestedAt {
		w.load(c)
		return false
	}
	if w.denied = !w.grants(c, v); w.denied || ws.peerIsAhead(c) || ws.awaitsPeers(c, w) {
		return false
	}
	if isVote {
		w.engage(c, v.lastEntry())
		return false
	}
	w.answered, v.preVoted = true, true
	w.respond(c, raftpb.MsgPreVoteResp, term, &raftpb.Message{})
	return true
}

// needsVote reports whether the witnesses would decide the campaign, and the members have had their
// chance to decide it first.
func (ws *witnesses) needsVote(c *Core, isVote bool) bool {
	v := &ws.campaign
	if ws.stopping || !slices.Contains(v.granted, c.id) || !ws.completeQuorum(c, v.granted...) {
		return false
	}
	waited := c.ticks - v.requestedAt
	if isVote {
		return v.preVoted || waited >= ws.patience
	}
	// Two survivors that both get the pre-vote would split the vote, so the better one goes first.
	yields := v.rival != nil && c.ticks-v.rivalAt <= ws.patience && outranks(v.rival, v.request)
	// A witness cannot tell whether the leader is alive, so a wrong PeerDown must not be enough.
	return waited >= peerVoteTicks && c.sinceLeaderContact > ws.patience && !yields
}

// grants is the witness's voting rule (invariant R48). It reports whether the candidate's log has
// every committed entry for which the witness was counted, or will be.
func (w *witness) grants(c *Core, v *witnessCampaign) bool {
	r, term := w.record, group.Term(v.request.GetTerm())
	last := v.lastEntry()
	// thisBoot is false for a restored copy of the disk that starts under the same boot number.
	thisBoot := r.Member == c.id && r.Boot == c.boot && r.Term <= w.attemptedIn
	switch {
	case last.term < r.LogTerm || last.term == r.LogTerm && last.index < r.LogIndex:
		return false
	case term <= r.Term:
		return term == r.Term && thisBoot // the retry of a vote whose outcome was unknown
	case !r.Engaged || last.term > r.Term:
		return true
	case r.Member == c.id:
		// The witness was counted only for entries on this member's disk, if it is the same disk.
		return thisBoot || raftlog.FirstBoot(c.boot) <= r.Boot && r.Boot < c.boot
	}
	// The engaged member has left its term and has found this log at least as complete as its own.
	// Without this rule, 2+2 members would deadlock if the leader of the surviving site lost
	// unsynced entries that its follower has.
	return slices.Contains(v.granted, r.Member)
}

// awaitsVote reports whether the write of a vote is in flight. The election timer is paused
// meanwhile, or a slow witness could never decide an election.
func (ws *witnesses) awaitsVote(c *Core) bool {
	return c.known.Role == Candidate && slices.ContainsFunc(ws.list, func(w *witness) bool {
		return w.call != 0 && !w.checking && w.writing.Engaged && w.writing.Term == c.known.Term &&
			c.ticks-ws.campaign.requestedAt <= WitnessCallTimeouts*c.electionTicks
	})
}
