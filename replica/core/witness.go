package core

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// witnesses stands in for the witnesses of the configuration (invariants R46 to R53). There is at
// most one, except in the joint configuration that replaces it.
//
// To Raft, a witness is a voter that is almost always down. No message is ever sent to it. When the
// members alone do not form a quorum, the Core writes the witness's record and then passes
// responses to Raft in the witness's name:
//
//	            candidate: vote (witnessvote.go)
//	            leader:    engage (witnesslead.go)
//	released ───────────────────────────────────────> engaged
//	mark = (term, index) <─────────────────────────── mark = end of the term
//	            leader:    release (witnesslead.go)
//
// Early commit and the reads that one follower confirms need a quorum of two members, so they never
// count a witness. Fast failover applies only if the surviving members are a quorum without it.
// Leadership is never transferred to a witness, but a leader with a stalled disk counts a released
// one toward its successor's quorum. A wiped member has no configuration, and so never campaigns.
//
// docs/internals/decisions/0022-witness.md has the safety argument.
type witnesses struct {
	list []*witness
	// saved is the newest record that an earlier boot has seen.
	saved group.WitnessRecord
	// patience is the number of ticks for which a member waits for its peers before it uses a
	// witness.
	patience int
	// hadLeader is set once this boot has known a leader.
	hadLeader bool
	// stopping is set by Core.BeginShutdown, and releasing by Core.ReleaseWitness.
	stopping, releasing bool

	campaign witnessCampaign
	lead     witnessLead

	lastCall uint64
	calls    []WitnessCall // not yet returned by Step
}

// witness is the state of one witness. None of it is persistent: a restarted member never leads or
// campaigns in the same term again.
type witness struct {
	recordClient
	// engagedIn is the term for which this member has definitely engaged the witness, and has not
	// begun to release it. It is the only license to respond in the witness's name.
	engagedIn group.Term
	// attemptedIn is the latest term for which this boot has tried to engage the witness, whatever
	// the outcome. unreleased is set until a later release has definitely succeeded.
	attemptedIn group.Term
	unreleased  bool
	counted     termIndex // the last entry acknowledged in the witness's name
	answered    bool      // the current vote or pre-vote request has been granted
	denied      bool      // the record denies this member's current campaign

	// peerRecord is a record that peer has announced. reloaded is set once a load has begun since.
	peerRecord group.WitnessRecord
	peer       group.MemberID
	reloaded   bool
	// announced is the sequence number that this member last announced, at the tick announcedAt.
	announced   uint64
	announcedAt int
}

// configure updates the list after a change of Core.config.
func (ws *witnesses) configure(config group.Configuration) {
	var list []*witness
	for _, id := range config.Witnesses() {
		w := ws.find(id)
		if w == nil {
			w = &witness{recordClient: recordClient{id: id}}
			if ws.saved.Witness == id {
				w.record = ws.saved
			}
		}
		list = append(list, w)
	}
	ws.list = list
}

func (ws *witnesses) find(id group.MemberID) *witness {
	for _, w := range ws.list {
		if w.id == id {
			return w
		}
	}
	return nil
}

// completeQuorum reports whether members form a quorum together with the witnesses.
func (ws *witnesses) completeQuorum(c *Core, members ...group.MemberID) bool {
	return c.config.IsQuorum(slices.Concat(members, c.config.Witnesses())...)
}

func (ws *witnesses) tick(c *Core) {
	for _, w := range ws.list {
		w.recordClient.tick(c)
	}
	if len(ws.list) > 0 && c.known.Role == Leader {
		ws.tickLeader(c)
	}
	ws.repeatPreVote(c)
}

// result handles a WitnessResult. A write with an unknown outcome does not engage the witness.
func (ws *witnesses) result(c *Core, result WitnessResult) {
	w := ws.find(result.Call.Witness)
	if w == nil || w.call != result.Call.ID {
		return
	}
	if written := w.complete(c, result); w.checking {
		w.checking = false
	} else if written && w.writing.Engaged {
		w.engagedIn = w.writing.Term
	} else if written {
		w.unreleased = false
	}
	if w.record.Invalid {
		w.engagedIn = 0
	}
}

// intercept consumes a message that Raft has addressed to a witness.
func (ws *witnesses) intercept(c *Core, m *raftpb.Message) {
	w := ws.find(group.MemberID(m.GetTo()))
	if w == nil {
		return
	}
	switch m.GetType() {
	case raftpb.MsgPreVote, raftpb.MsgVote:
		ws.campaign.begin(c, m)
		w.answered = false
	case raftpb.MsgHeartbeat:
		ws.answerHeartbeat(c, w, m)
	}
}

// advance begins the calls and passes on the responses that are due. It reports whether it has
// stepped Raft. Core.known must be current.
func (ws *witnesses) advance(c *Core) (stepped bool) {
	ws.hadLeader = ws.hadLeader || c.known.Leader != 0
	if c.known.Leader != 0 && len(ws.list) > 0 {
		ws.campaign = witnessCampaign{}
	}
	for _, w := range ws.list {
		w.denied = w.denied && c.known.Leader == 0
		if w.ready(c) {
			w.compare(c)
		}
		switch {
		case w.record.Invalid:
			// Other members may not have seen the newer record, so make it unusable for them too.
			if w.ready(c) && w.version != "" {
				w.swap(c, w.record)
			}
		case c.known.Role == Leader:
			stepped = ws.advanceLeader(c, w)
		case c.known.Role == Candidate && c.missing.index == 0:
			stepped = ws.advanceCandidate(c, w)
		}
		if stepped {
			return true // the role or the term may have changed
		}
		if w.ready(c) {
			ws.check(c, w)
		}
		if w.ready(c) && w.probeDue(c) {
			w.load(c)
		}
	}
	return false
}

// engage writes a record that reserves the current term for this member. last is an entry in its
// durable log.
func (w *witness) engage(c *Core, last termIndex) {
	w.attemptedIn, w.unreleased = c.known.Term, true
	w.swap(c, group.WitnessRecord{
		Term: c.known.Term, Member: c.id, Boot: c.boot, Engaged: true,
		LogTerm: last.term, LogIndex: last.index,
	})
}

// respond passes m to Raft as a response from the witness.
func (w *witness) respond(c *Core, kind raftpb.MessageType, term group.Term, m *raftpb.Message) {
	m.Type, m.Term = kind.Enum(), new(uint64(term))
	m.From, m.To = new(uint64(w.id)), new(uint64(c.id))
	c.storage.singleEntry = true // the entries that Raft sends in return are discarded
	_ = c.node.Step(m)
	c.storage.singleEntry = false
}

// WitnessStatus is a member's view of its group's witness.
type WitnessStatus struct {
	ID     group.MemberID
	Health WitnessHealth
	// Err is the reason why the witness is not healthy. It is nil if Health is WitnessUnknown.
	Err error
	// Engaged reports whether a member may be committing entries with the witness in place of a
	// peer. Members other than the leader derive it from the last record that they loaded.
	Engaged bool
	// SingleCopy reports whether acknowledged writes may be on one disk only. If that disk is lost,
	// the group cannot continue without forcing a new one.
	SingleCopy bool
	// Blocked reports whether this member has no leader and is denied the witness's vote, because
	// it may have missed acknowledged writes.
	Blocked bool
	// Record is the newest record that this member has seen. It is zero if there is none.
	Record group.WitnessRecord
	// Loads and Swaps count the calls that have begun, Failures those that have failed, and
	// Responses those that the store has served.
	Loads, Swaps, Failures, Responses uint64
}

// Witness returns the status of the configuration's witness, or false if there is none. During a
// replacement, it describes the new witness.
func (c *Core) Witness() (WitnessStatus, bool) {
	ws := &c.witnesses
	if len(ws.list) == 0 {
		return WitnessStatus{}, false
	}
	w := ws.list[0]
	s := WitnessStatus{
		ID: w.id, Blocked: w.denied, Record: w.record,
		Loads: w.loads, Swaps: w.swaps, Failures: w.failures, Responses: w.responses,
		Engaged: w.showsEngaged(c) && !w.record.Invalid,
	}
	s.Health, s.Err = w.state()
	relied := s.Engaged
	if c.known.Role == Leader {
		relied = w.counting(c) || w.counted.in(c.known.Term) > ws.lead.replicated
		s.Engaged = s.Engaged || relied
	}
	s.SingleCopy = relied && len(c.config.Voters) <= 2
	return s, true
}

// BeginShutdown keeps a member that is about to stop from engaging a witness, which would keep the
// other members from continuing without it (invariant R53). An existing engagement continues.
func (c *Core) BeginShutdown() { c.witnesses.stopping = true }

// ReleaseWitness is like BeginShutdown, but also makes a leader release the witness in the next
// steps if a quorum of members has every entry for which it was counted. It reports whether such a
// release is outstanding.
func (c *Core) ReleaseWitness() (outstanding bool) {
	ws := &c.witnesses
	ws.stopping, ws.releasing = true, true
	return c.known.Role == Leader && slices.ContainsFunc(ws.list, func(w *witness) bool {
		return !w.record.Invalid && w.needsRelease(c) && ws.mayRelease(c, w)
	})
}
