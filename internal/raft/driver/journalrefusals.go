package driver

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Raft gives no reason when it refuses or ignores a request for a vote, so this file repeats the
// comparisons of raft.Step. It makes them when the request arrives: the response waits for the log
// writer, and the log may have grown by the time it is sent.

// transferContext marks the request of a candidate to which the leader transfers its leadership.
const transferContext = "CampaignTransfer"

// request identifies the requests that a response can refer to.
type request struct {
	candidate group.MemberID
	isPreVote bool
}

// objection is the reason that applies if Raft refuses a request.
type objection struct {
	term   group.Term // of the refusal
	format string     // continues the refusal's text; "" if Raft has no reason to refuse
	args   []any
}

// Received must be called for each message before Raft processes it, and for a request for a vote,
// after Raft has processed the earlier messages. Only the event loop may call it.
func (j *Journal) Received(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgHeartbeat:
		if term := group.Term(m.GetTerm()); term >= j.heartbeatTerm {
			j.heartbeatTerm = term
			j.silentTicks = 0
		}
	case raftpb.MsgVote, raftpb.MsgPreVote:
		j.requested(m)
	}
}

// Tick must be called for each of Raft's ticks. Only the event loop may call it.
func (j *Journal) Tick() { j.silentTicks++ }

func (j *Journal) requested(m *raftpb.Message) {
	self := j.cfg.Self
	status := j.cfg.Status()
	asked := request{group.MemberID(m.GetFrom()), m.GetType() == raftpb.MsgPreVote}
	term := group.Term(m.GetTerm())
	isTransfer := string(m.GetContext()) == transferContext
	challengesLeader := term > status.Term && status.Leader != 0 && !isTransfer
	// Other messages of the leader renew the lease too, so it can last longer than this assumes.
	holdsLease := j.heartbeatTerm == status.Term && j.silentTicks < j.cfg.ElectionTicks
	ignores := "%v ignores the request of %v" + asked.suffix()
	switch {
	case challengesLeader && status.Role == core.Leader:
		j.addOnce(ignores+": it is the leader of term %d", self, asked.candidate, status.Term)
	case challengesLeader && holdsLease:
		j.addOnce(ignores+": it has heard from the leader, %v, within the election timeout",
			self, asked.candidate, status.Leader)
	case term < status.Term && !asked.isPreVote:
		j.addOnce(ignores+": term %d is over", self, asked.candidate, term)
	}
	// An ignored pre-vote needs an objection too, because a failover passes it to Raft again.
	j.keep(asked, j.objectionTo(m, status))
}

func (j *Journal) objectionTo(m *raftpb.Message, status core.Status) objection {
	term := group.Term(m.GetTerm())
	theirs := history.Point{Term: group.Term(m.GetLogTerm()), Index: group.Index(m.GetIndex())}
	o := objection{term: status.Term}
	if m.GetType() == raftpb.MsgVote {
		o.term = max(term, status.Term) // a pre-vote does not advance the term
	}
	switch {
	case term < status.Term:
		o.format = ": term %d is over"
		o.args = []any{term}
	case term == status.Term && status.Leader != 0:
		o.format = ": %v is already the leader of term %d"
		o.args = []any{status.Leader, term}
	case theirs.Before(j.last):
		// The member may also have voted already. Either reason is sufficient.
		o.format = ": its own log is more recent, with entry %d of term %d against entry %d of " +
			"term %d"
		o.args = []any{j.last.Index, j.last.Term, theirs.Index, theirs.Term}
	case term == status.Term:
		o.format = ": it has already voted in term %d"
		o.args = []any{term}
	}
	return o
}

func (j *Journal) keep(asked request, o objection) {
	j.mu.Lock()
	defer j.mu.Unlock()
	// Forget all now and then, because the IDs of removed members would accumulate.
	if j.objections == nil || len(j.objections) > 2*group.MaxMembers {
		j.objections = make(map[request]objection)
	}
	j.objections[asked] = o
}

// refused records a refusal that is being sent.
func (j *Journal) refused(candidate group.MemberID, response *raftpb.Message) {
	asked := request{candidate, response.GetType() == raftpb.MsgPreVoteResp}
	j.mu.Lock()
	o := j.objections[asked]
	j.mu.Unlock()
	if o.term != group.Term(response.GetTerm()) {
		o = objection{} // it belongs to a later request, so the reason is unknown
	}
	args := append([]any{j.cfg.Self, candidate}, o.args...)
	j.addOnce("%v refuses to vote for %v"+asked.suffix()+o.format, args...)
}

func (r request) suffix() string {
	if r.isPreVote {
		return " (pre-vote)"
	}
	return ""
}
