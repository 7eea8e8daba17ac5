package core

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// ledByOne returns n members that follow member 1 in term 2.
func ledByOne(t *testing.T, n int) *world {
	w := newWorld(t, n)
	w.step(w.members[0], Campaign{})
	w.settle()
	return w
}

// reportDown reports to the observers, all at the same moment, that a member is down.
func (w *world) reportDown(id group.MemberID, observers ...group.MemberID) {
	for _, at := range observers {
		w.step(w.members[at-1], PeerDown{Member: id})
	}
	w.settle()
}

func (w *world) tickAll(n int) {
	for range n {
		for _, m := range w.members {
			w.step(m, Tick{})
		}
		w.settle()
	}
}

// wantLeader checks the leader and term that each observer reports.
func (w *world) wantLeader(leader group.MemberID, term group.Term, observers ...group.MemberID) {
	w.t.Helper()
	for _, at := range observers {
		if s := w.members[at-1].core.Status(); s.Leader != leader || s.Term != term {
			w.t.Fatalf("member %d has leader %d in term %d, want %d in term %d", at, s.Leader,
				s.Term, leader, term)
		}
	}
}

func TestFailoverNeedsNoTick(t *testing.T) {
	t.Run("simultaneous reports", func(t *testing.T) {
		w := ledByOne(t, 5)
		w.cut[1] = true
		w.reportDown(1, 5, 4, 3, 2)
		w.wantLeader(2, 3, 2, 3, 4, 5)
	})
	t.Run("the lowest ID has the shorter log", func(t *testing.T) {
		w := ledByOne(t, 3)
		w.cut[2] = true
		w.step(w.members[0], Propose{Commands: [][]byte{[]byte("a")}})
		w.settle()
		w.cut[1], w.cut[2] = true, false
		w.reportDown(1, 2, 3)
		w.wantLeader(3, 3, 2, 3)
	})
	for name, order := range map[string][2]group.MemberID{
		"the winner is first": {2, 3}, "the winner is late": {3, 2},
	} {
		t.Run(name, func(t *testing.T) {
			w := ledByOne(t, 3)
			w.cut[1] = true
			w.reportDown(1, order[0])
			w.wantLeader(1, 2, order[1])
			w.reportDown(1, order[1])
			w.wantLeader(2, 3, 2, 3)
		})
	}
	t.Run("another voter is down", func(t *testing.T) {
		w := ledByOne(t, 5)
		w.cut[1], w.cut[2] = true, true
		w.reportDown(2, 3, 4, 5)
		w.reportDown(1, 3, 4, 5)
		w.wantLeader(3, 3, 3, 4, 5)
	})
	t.Run("the leader has restarted", func(t *testing.T) {
		w := ledByOne(t, 3)
		w.must(w.members[0].start())
		for _, m := range w.members[1:] {
			w.step(m, PeerDown{Member: 1}, PeerUp{Member: 1})
		}
		w.settle()
		w.wantLeader(2, 3, 1, 2, 3)
	})
}

// TestFailoverWithASilentVoter checks that a voter that does not take part, because it is paused or
// runs an older release, delays the failover by one tick.
func TestFailoverWithASilentVoter(t *testing.T) {
	w := ledByOne(t, 5)
	w.cut[1] = true
	w.reportDown(1, 3, 4, 5)
	w.wantLeader(0, 2, 3, 4, 5)
	w.tickAll(1)
	w.wantLeader(3, 3, 2, 3, 4, 5)
}

// TestFailoverFallsBackToTheTimeout checks that the ranking has ended when a member that received
// no report starts a regular election, even though that member is outranked.
func TestFailoverFallsBackToTheTimeout(t *testing.T) {
	w := ledByOne(t, 3)
	w.cut[1] = true
	w.reportDown(1, 2)
	for range 9 {
		w.step(w.members[2], Tick{})
		w.step(w.members[1], Tick{})
		w.settle()
	}
	w.wantLeader(0, 2, 2)
	w.step(w.members[2], Tick{})
	w.settle()
	w.wantLeader(3, 3, 2, 3)
}

func TestWrongReportsKeepTheLeader(t *testing.T) {
	t.Run("a minority suspects the leader", func(t *testing.T) {
		w := ledByOne(t, 5)
		w.reportDown(1, 2, 3)
		w.tickAll(1)
		w.wantLeader(1, 2, 1, 2, 3, 4, 5)
	})
	t.Run("a follower is down", func(t *testing.T) {
		w := ledByOne(t, 3)
		w.reportDown(2, 1, 3)
		w.wantLeader(1, 2, 1, 2, 3)
	})
	t.Run("a shared proxy restarts", func(t *testing.T) {
		w := ledByOne(t, 3)
		w.cut[1] = true // the followers are the first to reconnect
		for i, m := range w.members[1:] {
			other := group.MemberID(3 - i)
			w.step(m, PeerDown{Member: 1}, PeerDown{Member: other}, PeerUp{Member: other})
		}
		w.tickAll(8)
		w.cut[1] = false
		w.tickAll(1)
		w.wantLeader(1, 2, 1, 2, 3)
	})
}

// TestFailingOverEnds checks that a member without a quorum reports a failover for one election
// timeout only.
func TestFailingOverEnds(t *testing.T) {
	w := ledByOne(t, 3)
	w.cut[1], w.cut[3] = true, true
	w.reportDown(1, 2)
	for tick := range 11 {
		if got := w.members[1].core.Status().FailingOver; got != (tick < 10) {
			t.Fatalf("FailingOver is %v after %d ticks", got, tick)
		}
		w.tickAll(1)
	}
}

// preVoteRequest returns a pre-vote request from a member whose log ends at last.
func preVoteRequest(from, term uint64, last termIndex) *raftpb.Message {
	m := voteRequest(term, last)
	m.Type, m.From = raftpb.MsgPreVote.Enum(), &from
	return m
}

func containsType(messages []*raftpb.Message, kind raftpb.MessageType) bool {
	return slices.ContainsFunc(messages, func(m *raftpb.Message) bool {
		return m.GetType() == kind
	})
}

// TestFailoverWithholdsPreVoteMessages passes one message to member 3, which has lost its leader of
// term 2.
func TestFailoverWithholdsPreVoteMessages(t *testing.T) {
	var c *Core
	last := termIndex{2, 2}
	grant := &raftpb.Message{Type: raftpb.MsgPreVoteResp.Enum()}
	rejection := &raftpb.Message{Type: raftpb.MsgPreVoteResp.Enum(), Reject: new(true)}
	none := func() {}
	outrank := func() { c.failover.intercept(c, preVoteRequest(2, 3, last)) }
	for name, test := range map[string]struct {
		change   func()
		message  *raftpb.Message
		withheld bool
	}{
		"request":                  {none, preVoteRequest(2, 3, last), true},
		"request for a later term": {none, preVoteRequest(2, 4, last), false},
		"request of a non-voter":   {none, preVoteRequest(9, 3, last), false},
		"grant":                    {none, grant, false},
		"grant when outranked":     {outrank, grant, true},
		"rejection when outranked": {outrank, rejection, false},
		"grant when isolated":      {func() { c.failover.isolated = true }, grant, true},
		"grant in the last tick":   {func() { outrank(); c.ticks += 5 }, grant, true},
		"grant after the ranking":  {func() { outrank(); c.ticks += 6 }, grant, false},
		"grant in the next term": {
			func() { c.failover.isolated, c.failover.term = true, 1 }, grant, false,
		},
	} {
		w := ledByOne(t, 3)
		c = w.members[2].core
		w.step(w.members[2], PeerDown{Member: 1})
		if test.change(); c.failover.intercept(c, test.message) != test.withheld {
			t.Errorf("%s: withheld %t", name, !test.withheld)
		}
	}
}

func TestIsolatedMemberGrantsNoPreVote(t *testing.T) {
	w := ledByOne(t, 3)
	m := w.members[2]
	w.step(m, PeerDown{Member: 2}, PeerDown{Member: 1})
	w.step(m, Receive{Messages: []*raftpb.Message{preVoteRequest(2, 3, termIndex{2, 2})}})
	if w.writeLog(m); containsType(w.members[1].inbox, raftpb.MsgPreVoteResp) {
		t.Error("an isolated member responded to a pre-vote")
	}
}

func TestSurvivorsExcludeLearnersAndARestartedLeader(t *testing.T) {
	c := &Core{config: group.Configuration{Voters: ids{1, 2, 3, 4}, Learners: ids{5}}}
	f := failover{leader: 1, down: ids{4}}
	if got := f.survivors(c); !slices.Equal(got, ids{2, 3}) {
		t.Errorf("survivors %v", got)
	}
}

func TestLearnerForgetsASilentLeader(t *testing.T) {
	w := newWorld(t, 0)
	for _, id := range (ids{1, 2}) {
		w.add(id, group.Position{
			Index: 1, Term: 1, ConfigIndex: 1,
			Config: group.Configuration{Voters: ids{1}, Learners: ids{2}},
		})
	}
	w.step(w.members[0], Campaign{})
	w.tickAll(1)
	learner := w.members[1]
	limit := 2 * learner.core.electionTicks
	w.tickAll(2 * limit)
	for range limit {
		w.wantLeader(1, 2, 2)
		w.step(learner, Tick{})
	}
	w.wantLeader(0, 2, 2)
	w.tickAll(1)
	w.wantLeader(1, 2, 2)
}

func TestPreVoteRequestsExpire(t *testing.T) {
	w := ledByOne(t, 3)
	w.tickAll(3)
	m := w.members[2]
	w.step(m, Receive{Messages: []*raftpb.Message{preVoteRequest(2, 3, termIndex{2, 2})}})
	for age := range preVoteTicks + 1 {
		if kept := len(m.core.failover.requests) > 0; kept != (age < preVoteTicks) {
			t.Errorf("after %d ticks: kept %t", age, kept)
		}
		w.tickAll(1)
	}
}

// TestEarlyCommitDoesNotResetTheElectionTimer cuts off the leader after a follower has committed
// its own batch early.
func TestEarlyCommitDoesNotResetTheElectionTimer(t *testing.T) {
	w := newPipelinedWorld(t, 3)
	follower := w.members[1]
	w.propose(follower, "a")
	w.settle()
	if c := follower.core; c.early.received.index != c.known.Committed {
		t.Fatalf("the leader reported %v as durable", c.early.received)
	}
	w.cut[1], w.cut[3] = true, true
	w.tickAll(follower.core.electionTicks)
	w.wantLeader(0, 2, 2)
}
