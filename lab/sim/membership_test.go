package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// membershipWorld returns a world with n voters and a leader, without random faults.
func membershipWorld(t *testing.T, n int, store string) *world {
	w := seededWorld(t, Options{Members: n, Store: store})
	w.profile.operators = 1 // enables the final membership checks
	w.healing = true
	w.net.heal()
	w.profile.stallPercent = 0
	for _, m := range w.active {
		m.start()
	}
	t.Cleanup(w.stopAll)
	if !w.runWhile(faultTime, func() bool { return w.leaderNow() == nil }) {
		t.Fatalf("no leader: %v", w.err)
	}
	return w
}

// grow adds n new machines as learners and waits until they have received a snapshot.
func (w *world) grow(t *testing.T, n int) []group.MemberID {
	t.Helper()
	spares := w.spares(n)
	w.mustChange(t, group.Reconfiguration{Learn: spares})
	w.mustRun(t, "the new members have a snapshot", func() bool {
		return !slices.ContainsFunc(spares, func(id group.MemberID) bool {
			return w.members[id-1].blank()
		})
	})
	return spares
}

// mustChange applies a change through the leader, and retries until it succeeds.
func (w *world) mustChange(t *testing.T, r group.Reconfiguration) {
	t.Helper()
	made := false
	var ask func()
	ask = func() {
		l := w.leaderNow()
		if l == nil {
			w.after(100*time.Millisecond, ask)
			return
		}
		c := &change{Reconfiguration: r, at: w.now, baseIndex: w.invariants.configs.last}
		c.If = c.baseIndex
		c.Context = w.context(c)
		c.done = func(c *change) {
			if made = c.outcome == history.Done; !made {
				w.after(100*time.Millisecond, ask)
			}
		}
		l.changes.add(l, c)
	}
	ask()
	w.mustRun(t, "the change is applied", func() bool {
		return made && !w.invariants.configs.now().IsJoint()
	})
}

func (w *world) mustRun(t *testing.T, what string, until func() bool) {
	t.Helper()
	if !w.runWhile(w.now+healTime, func() bool { return !until() }) {
		t.Fatalf("timed out waiting until %s: %v; %s", what, w.err, w.positions())
	}
}

func (w *world) mustEnd(t *testing.T) {
	t.Helper()
	w.settleMembership()
	w.checkProgress()
	if w.err != nil {
		t.Fatal(w.err)
	}
}

// TestGrowAndShrink grows from one voter to three and to five, and then removes the leader and
// another voter in one change.
func TestGrowAndShrink(t *testing.T) {
	for _, kind := range []string{StoreMemory, StoreReal} {
		t.Run(kind, func(t *testing.T) {
			w := membershipWorld(t, 1, kind)
			for range 2 {
				w.mustChange(t, group.Reconfiguration{Add: w.grow(t, 2)})
			}
			if n := len(w.invariants.configs.now().Voters); n != 5 {
				t.Fatalf("%d voters, want 5", n)
			}
			leader := w.leaderNow().id
			other := w.invariants.configs.now().Voters[0]
			if other == leader {
				other = w.invariants.configs.now().Voters[1]
			}
			w.mustChange(t, group.Reconfiguration{Remove: []group.MemberID{leader, other}})
			w.mustEnd(t)
			if n := len(w.invariants.configs.now().Voters); n != 3 {
				t.Fatalf("%d voters, want 3", n)
			}
			if !w.members[leader-1].gone || !w.members[other-1].gone {
				t.Error("a removed member is still running")
			}
			if w.counts[JointEntered] < 3 || w.counts[LeadersRemoved] == 0 {
				t.Errorf("%d joint configurations, %d leaders removed", w.counts[JointEntered],
					w.counts[LeadersRemoved])
			}
		})
	}
}

// TestWipedMember wipes a voter's disk and restarts it as a joining member under its old ID,
// both under the same leader and under a new one.
func TestWipedMember(t *testing.T) {
	for _, name := range []string{"same leader", "new leader"} {
		t.Run(name, func(t *testing.T) {
			w := membershipWorld(t, 3, StoreReal)
			leader := w.leaderNow()
			i := slices.IndexFunc(w.active, func(m *member) bool { return m != leader })
			lost := w.active[i]
			w.mustRun(t, "all members have converged", func() bool { return w.converged() })
			lost.wipe()
			if !lost.wiped {
				t.Fatal("the member was not wiped")
			}
			if name == "new leader" {
				w.mustRun(t, "the member has restarted",
					func() bool { return lost.up || lost.ended })
				leader.stopCleanly()
			}
			w.mustRun(t, "the member is rejected", func() bool { return lost.ended })
			w.mustEnd(t)
			if w.counts[WipedRefused] == 0 || lost.up {
				t.Errorf("the member was not rejected: %d, up %t", w.counts[WipedRefused], lost.up)
			}
			if w.invariants.configs.now().Contains(lost.id) {
				t.Error("the wiped member is still in the configuration")
			}
		})
	}
}

// TestWipedLearnerStaysWiped checks that a wiped learner does not count as a new member if its
// snapshot shows that it was started before. It will stop, however slow its disk is, and must be
// removed.
func TestWipedLearnerStaysWiped(t *testing.T) {
	w := membershipWorld(t, 3, StoreMemory)
	m := w.members[w.grow(t, 1)[0]-1]
	for _, known := range []bool{false, true} {
		w.mustRun(t, "the member's session has the expected state", func() bool {
			_, now := m.driver.Position().Sessions[m.id]
			return now == known
		})
		m.hasState, m.wiped = false, true
		if w.invariants.checkPosition(m); m.wiped != known {
			t.Errorf("known to the group: %t, but wiped: %t", known,
				m.wiped)
		}
	}
}

// TestSnapshotCountsOnceWritten covers a learner that writes and acknowledges a snapshot, and loses
// power before installing it. The leader promotes it based on that acknowledgment (seed 7701482).
func TestSnapshotCountsOnceWritten(t *testing.T) {
	const at = 1_000_000
	w := membershipWorld(t, 3, StoreMemory)
	m := w.members[w.grow(t, 1)[0]-1]
	w.invariants.commitTimes = append(w.invariants.commitTimes, commitTime{at: w.now, index: at})
	asked := &change{at: w.now + staleLeader}
	state := raftlog.Snapshot{Index: at, Term: m.driver.Leadership().Term}
	if err := (observedLog{m.log, m}).Append(raftlog.Batch{
		Snapshot: &state, Sync: true,
	}); err != nil {
		t.Fatal(err)
	}
	m.crash(simdisk.Loss{})
	if w.invariants.promoted(m, asked); w.err != nil {
		t.Error(w.err)
	}
	m.reached = at - caughtUpEntries - 1
	if w.invariants.promoted(m, asked); w.err == nil {
		t.Error("a learner that lags further was allowed to become a voter")
	}
}

// TestOneOfTwoChangesSucceeds sends two changes based on the same configuration to two members at
// once.
func TestOneOfTwoChangesSucceeds(t *testing.T) {
	w := membershipWorld(t, 3, StoreMemory)
	spares := w.spares(2)
	var cs []*change
	for i, m := range w.active[:2] {
		c := &change{
			Reconfiguration: group.Reconfiguration{If: w.invariants.configs.last,
				Learn: spares[i : i+1]},
			at: w.now, baseIndex: w.invariants.configs.last,
		}
		m.changes.add(m, c)
		cs = append(cs, c)
	}
	w.mustRun(t, "both changes have completed", func() bool {
		return cs[0].finished &&
			cs[1].finished
	})
	if cs[0].outcome == cs[1].outcome || w.counts[ChangesLate] != 1 || w.counts[ChangesMade] != 1 {
		t.Errorf("outcomes %s (%v) and %s (%v)", cs[0].outcome, cs[0].err, cs[1].outcome, cs[1].err)
	}
}

// TestRemovedIDStaysOut tries to add a removed ID again.
func TestRemovedIDStaysOut(t *testing.T) {
	w := membershipWorld(t, 3, StoreReal)
	id := w.grow(t, 1)[0]
	w.mustChange(t, group.Reconfiguration{Remove: []group.MemberID{id}})
	l := w.leaderNow()
	c := &change{
		Reconfiguration: group.Reconfiguration{
			If: w.invariants.configs.last, Learn: []group.MemberID{id},
		}, at: w.now, baseIndex: w.invariants.configs.last,
	}
	c.Context = w.context(c)
	l.changes.add(l, c)
	w.mustRun(t, "the change has completed", func() bool { return c.finished })
	if c.outcome != refused || c.err == nil {
		t.Errorf("outcome %s, %v", c.outcome, c.err)
	}
	w.mustEnd(t)
}

// TestChangeInvariants feeds the invariant checks changes that were not requested, were rejected,
// or were based on another configuration.
func TestChangeInvariants(t *testing.T) {
	origin := group.Origin{Member: 1, Boot: 1, Seq: 1}
	for _, c := range []struct {
		name string
		ask  *change
		want string
	}{
		{"not requested", nil, "but no such change was requested"},
		{"another configuration", &change{baseIndex: 0}, "was based on that of entry 0"},
		{
			"applied before", &change{baseIndex: statemachine.FirstConfig, appliedAt: 5},
			"entries 5 and 9 apply the same change",
		},
		{
			"refused", &change{baseIndex: statemachine.FirstConfig, finished: true, outcome: refused},
			"applies a change that was rejected",
		},
		{"valid", &change{baseIndex: statemachine.FirstConfig}, ""},
	} {
		w := seededWorldOnce(t)
		if c.ask != nil {
			w.proposed[origin] = c.ask
		}
		before := w.invariants.configs.now()
		w.invariants.configured(w.members[0], &group.Entry{Index: 9, Term: 2, Origin: origin,
			Config: &group.ConfigChange{
				Before: before,
				Config: group.Configuration{Voters: before.Voters, Learners: ids(4)},
			}})
		if got := w.err; (got == nil) != (c.want == "") ||
			got != nil && !strings.Contains(got.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, got, c.want)
		}
	}
}

// TestWipedMemberAcknowledgesNothing checks that a wiped member may report an empty log but must
// not acknowledge an entry.
func TestWipedMemberAcknowledgesNothing(t *testing.T) {
	for index, fails := range map[uint64]bool{0: false, 1: true} {
		w := seededWorldOnce(t)
		m := w.members[0]
		m.wiped, w.invariants.configs.voted[m.id] = true, true
		w.invariants.sends(m, &raftpb.Message{Type: raftpb.MsgAppResp.Enum(), Index: &index})
		if (w.err != nil) != fails {
			t.Errorf("acknowledges entry %d: %v", index, w.err)
		}
	}
}

// seededWorldOnce returns a world of three members that is not run.
func seededWorldOnce(t *testing.T) *world {
	t.Helper()
	return newWorld(1, Options{Members: 3, Store: StoreMemory})
}

// TestRedundantSnapshot sends a member a snapshot that it already has. The member must acknowledge
// its index to the leader.
func TestRedundantSnapshot(t *testing.T) {
	w := membershipWorld(t, 3, StoreMemory)
	w.mustRun(t, "all members have converged", func() bool { return w.converged() })
	leader := w.leaderNow()
	i := slices.IndexFunc(w.active, func(m *member) bool { return m != leader })
	m := w.active[i]
	pos := m.driver.Position()
	msg := snapshotMessage(&raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), From: new(uint64(leader.id)), To: new(uint64(m.id)),
		Term: new(uint64(leader.driver.Leadership().Term)),
	}, pos)
	refused := false
	m.receiveSnapshot(leader.id, msg, strings.NewReader(""), func(ok bool) { refused = !ok })
	if !refused {
		t.Error("the snapshot was accepted")
	}
	told := false
	w.net.tap = func(from group.MemberID, r *raftpb.Message) {
		told = told || from == m.id && r.GetType() == raftpb.MsgAppResp && !r.GetReject() &&
			r.GetIndex() >= uint64(pos.Index)
	}
	w.mustRun(t, "the leader receives an acknowledgment", func() bool { return told })
}
