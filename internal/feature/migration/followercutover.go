package migration

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// graceTimeouts is the number of election timeouts without a leader after which a member follows
// any peer that has cut over.
const graceTimeouts = 10

// maxSealDoublings limits how often the time for sealing a term doubles, from half an election
// timeout, so that a slow cluster can cut over too. The result is below the request timeout.
const maxSealDoublings = 3

// cutover decides when a member leaves etcd's protocol.
//
// A member keeps its term, its vote and its log when it cuts over, and afterward exchanges messages
// only with members that have cut over too. To Raft, that is a network partition, so a cutover is
// safe at any time (invariant R42). The rules here decide only about availability, and about when
// the rollback to etcd ends (invariant R43).
//
// The caretaker starts the cutover once every member runs Kvorum and is ready. A member that is
// down may be etcd or may hold the cutover, so there is no timeout for it.
//
// The caretaker seals its term: it stops appending, waits until it has applied its whole log and
// the other members have stored it, and sends them a notice with the last index. Each member then
// knows the outcome of all its proposals, and has no uncommitted entries to convert.
//
// A member that misses the notice cuts over when it finds that a peer has, unless it holds.
type cutover struct {
	// prepared is set by the caller once it can convert the log quickly; see isNear.
	prepared bool
	// blocked is set by the caller while the cutover would lose data.
	blocked bool
	// sealing is set while the caretaker appends nothing, until the tick sealBy at the latest.
	// retryAt is the earliest tick for the next attempt, and timeouts counts the failed ones.
	sealing                   bool
	sealBy, retryAt, timeouts int
	// begun is set once the member has left Raft. It then only applies its committed entries.
	begun bool
	// sealed is the term whose last entry is known to be committed, or 0.
	sealed group.Term
	// first is set on the caretaker that started the cutover.
	first bool
}

// isNear reports whether the caller should prepare for the cutover.
func (o *cutover) isNear(c *followerCore) bool {
	return !c.hold && c.applied.Config.IsQuorum(c.kvorumVoters()...)
}

// isReady reports whether this member agrees to the cutover, has prepared for it, and can reach all
// other members with Kvorum's protocol.
func (o *cutover) isReady(c *followerCore) bool {
	unreachable := func(id group.MemberID) bool { return id != c.id && !c.peers[id].reachesNative }
	return !c.hold && o.prepared && !o.blocked &&
		!slices.ContainsFunc(c.applied.Config.Voters, unreachable) &&
		!slices.ContainsFunc(c.applied.Config.Learners, unreachable)
}

// kvorumVoters returns the voters that are running Kvorum, in either protocol.
func (c *followerCore) kvorumVoters() []group.MemberID {
	return slices.DeleteFunc(slices.Clone(c.applied.Config.Voters), func(id group.MemberID) bool {
		return id != c.id && (c.peers[id].kind == Etcd || !c.isUp(id))
	})
}

// due reports whether the caller must now convert the log.
func (o *cutover) due(c *followerCore) bool { return o.begun && c.applied.Index >= c.committed() }

// sealedTerm returns the latest term of which this member has applied all entries that can ever be
// committed, as far as the cutover has shown.
func (o *cutover) sealedTerm(c *followerCore) group.Term {
	if !o.due(c) {
		return 0
	}
	return o.sealed
}

func (o *cutover) step(c *followerCore) {
	if o.mustFollow(c) {
		o.begun = true
		return
	}
	switch {
	case !o.mayStart(c):
		o.sealing = false
		return
	case !o.sealing && c.ticks < o.retryAt:
		return
	case !o.sealing:
		o.sealing, o.sealBy = true, c.ticks+c.fraction(2)<<min(o.timeouts, maxSealDoublings)
	}
	last, err := c.log.LastIndex()
	if err != nil {
		panic(err) // as Raft does
	}
	// Entries that Raft has not handed out yet are missing from c.log.
	drained := !c.node.HasReady() && uint64(c.applied.Index) == last && c.applied.Term == c.term()
	all := c.progress()
	behind := slices.ContainsFunc(all, func(p core.Progress) bool {
		return uint64(p.Match) != last
	})
	switch {
	case drained && !behind:
		o.begun, o.first, o.sealed = true, true, c.term()
		for _, p := range all {
			if p.Member != c.id {
				c.send(p.Member, &raftpb.Message{
					Type: raftpb.MsgHeartbeat.Enum(), Commit: new(last), Vote: new(markCutover),
				})
			}
		}
	case c.ticks >= o.sealBy:
		o.sealing, o.retryAt = false, c.ticks+2*c.electionTicks
		o.timeouts++
	}
}

// mayStart reports whether this member is the caretaker, and all members are ready and have caught
// up.
func (o *cutover) mayStart(c *followerCore) bool {
	if c.leader() != c.id || !o.isReady(c) || c.node.BasicStatus().LeadTransferee != raft.None {
		return false
	}
	for _, p := range c.progress() {
		peer := c.peers[p.Member]
		if p.Member != c.id && (peer.kind != Kvorum || peer.hold || !peer.ready || !p.Recent) {
			return false
		}
	}
	return true
}

// receiveNotice handles the caretaker's notice. It is a heartbeat that commits the last entry of
// its term, and is sent only to members that have acknowledged that entry.
func (o *cutover) receiveNotice(c *followerCore, m *raftpb.Message) {
	if c.hold || group.Term(m.GetTerm()) != c.term() {
		c.probed(group.MemberID(m.GetFrom()), Native, false)
		return
	}
	_ = c.node.Step(m)
	o.begun, o.sealed = true, c.term()
}

// mustFollow reports whether a peer has cut over, and this member is of more use on its side.
func (o *cutover) mustFollow(c *followerCore) bool {
	found := false
	for _, p := range c.peers {
		found = found || p.kind == Native
	}
	if !found || c.hold {
		return false
	}
	kvorum := c.kvorumVoters()
	if slices.ContainsFunc(kvorum, func(id group.MemberID) bool { return c.peers[id].hold }) {
		kvorum = nil // stay with that member for as long as this side can have a quorum
	}
	remaining := slices.DeleteFunc(slices.Clone(c.applied.Config.Voters),
		func(id group.MemberID) bool { return c.peers[id].kind == Native })
	// The last condition covers a member whose configuration is outdated.
	return c.applied.Config.IsQuorum(kvorum...) || !c.applied.Config.IsQuorum(remaining...) ||
		c.silence() >= graceTimeouts*c.electionTicks
}

// campaignPlan is the schedule on which a member campaigns right after its cutover.
type campaignPlan struct {
	term group.Term
	// wait is the number of ticks until the next campaign, and every is the interval after that.
	wait, every int
}

// campaignPlan lets the former caretaker, which has the newest log, campaign first and most often.
// The other voters follow in order of their IDs.
func (c *followerCore) campaignPlan() campaignPlan {
	plan := campaignPlan{term: c.term(), every: 1}
	if c.cutover.first {
		return plan
	}
	plan.every = max(1, len(c.applied.Config.Voters))
	for _, id := range c.applied.Config.Voters {
		if id < c.id {
			plan.wait++
		}
	}
	if c.cutover.sealed != 0 {
		plan.wait += c.fraction(3)
	}
	return plan
}

// isDue is called once per tick with the current term, and reports whether to campaign now.
func (p *campaignPlan) isDue(term group.Term) bool {
	if term != p.term { // let the election in progress finish
		p.term, p.wait = term, p.every+2
	}
	if p.wait--; p.wait >= 0 {
		return false
	}
	p.wait = p.every - 1
	return true
}
