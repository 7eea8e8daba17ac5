package migration

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// election shortens the time without a leader.
//
// Raft's own timer expires after one to two election timeouts, and a split vote doubles that. But
// an etcd member accepts a new leader as soon as one timeout has passed, and a Kvorum member as
// soon as the leader's connection closes. A Kvorum voter without a leader therefore repeats its
// pre-vote, in turn with the other Kvorum voters, until a quorum responds. Members that still have
// a leader ignore these requests.
//
// If a quorum responds but a voter with a newer log rejects the pre-vote, that voter is made to
// campaign now, instead of when its own timer expires.
//
// These rules only start elections earlier, so they cannot affect Raft's safety.
type election struct {
	term      group.Term // the term at the last call of observe
	hadLeader bool       // a leader has been known since startup
	contactAt int        // tick of the last message from a leader
	lostTicks int        // ticks since the leader was lost
	// suspectUntil is set when the leader closes a connection. Its last messages can still arrive
	// on other connections, so until that tick, a silence of suspectTicks means that it is gone.
	suspectUntil int
	// quietUntil is the tick before which this member leaves the election to another candidate.
	quietUntil int
	backoff    int // length of the last quiet period; doubles with every term without a leader
	// responded lists the voters that responded to the last pre-vote, and rejected those of them
	// that have a newer log.
	responded, rejected []group.MemberID
}

const suspectTicks = 2

// silence returns the number of ticks since the last contact with a leader.
func (c *followerCore) silence() int { return c.ticks - c.election.contactAt }

// observe tracks changes of the leader and the term.
func (e *election) observe(c *followerCore) {
	term, leader := c.term(), c.leader()
	if leader == c.id {
		e.contactAt = c.ticks
	}
	switch {
	case leader != 0:
		e.hadLeader, e.lostTicks, e.backoff, e.quietUntil = true, 0, 0, 0
		e.responded, e.rejected = nil, nil
	case term != e.term:
		e.backoff = min(max(c.fraction(5), 2*e.backoff), c.electionTicks)
		e.quietUntil, e.responded, e.rejected = c.ticks+e.backoff, nil, nil
	}
	if term != e.term {
		e.term, e.suspectUntil = term, 0
	}
}

// received is called after Raft has processed m.
func (e *election) received(c *followerCore, m *raftpb.Message) {
	from, term := group.MemberID(m.GetFrom()), group.Term(m.GetTerm())
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
		if from == c.leader() {
			e.contactAt = c.ticks
		}
	case raftpb.MsgPreVoteResp:
		switch {
		case slices.Contains(e.responded, from) || !c.applied.Config.IsVoter(from):
		case m.GetReject() && term == e.term:
			e.responded, e.rejected = append(e.responded, from), append(e.rejected, from)
		case !m.GetReject() && term == e.term+1:
			e.responded = append(e.responded, from)
		}
	}
}

// sending is called for each outgoing message.
func (e *election) sending(c *followerCore, m *raftpb.Message) {
	if m.GetType() == raftpb.MsgPreVoteResp && !m.GetReject() &&
		c.peers[group.MemberID(m.GetTo())].kind == Etcd {
		e.quietUntil = max(e.quietUntil, c.ticks+2)
	}
}

func (e *election) tick(c *followerCore) {
	e.observe(c)
	if c.leader() != 0 {
		timeout := c.electionTicks
		if c.ticks <= e.suspectUntil {
			timeout = suspectTicks
		}
		if c.silence() < timeout {
			return
		}
		_ = c.node.ForgetLeader()
	}
	e.lostTicks++
	rank, candidates := c.rank()
	alone := c.applied.Config.IsQuorum(c.id) && c.node.BasicStatus().RaftState == raft.StateFollower
	if !c.applied.Config.IsVoter(c.id) ||
		!alone && (c.ticks < e.quietUntil || (e.lostTicks-1)%candidates != rank) {
		return
	}
	responded, rejected := append(e.responded, c.id), e.rejected
	e.responded, e.rejected = nil, nil
	if len(rejected) > 0 && c.applied.Config.IsQuorum(responded...) {
		to := rejected[int(e.term)%len(rejected)]
		c.send(to, &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum()})
		return
	}
	_ = c.node.Campaign()
}

// rank returns the number of running Kvorum voters, and this member's position among them.
func (c *followerCore) rank() (rank, candidates int) {
	candidates = 1
	for _, id := range c.applied.Config.Voters {
		if id != c.id && c.peers[id].kind == Kvorum && c.isUp(id) {
			candidates++
			if id < c.id {
				rank++
			}
		}
	}
	return rank, candidates
}
