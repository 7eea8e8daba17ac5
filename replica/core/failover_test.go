package core

import (
	"testing"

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

func TestR34FailoverNeedsNoTick(t *testing.T) {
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

func TestR34WrongReportsKeepTheLeader(t *testing.T) {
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
