package core

import (
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// newPipelinedWorld returns n members that pipeline, with member 1 as the leader.
func newPipelinedWorld(t *testing.T, n int) *world { return newLimitedWorld(t, n, Limits{}) }

// newLimitedWorld is like newPipelinedWorld, with the given limits.
func newLimitedWorld(t *testing.T, n int, limits Limits) *world {
	w := newWorld(t, n)
	for _, m := range w.members {
		m.limits = limits
		w.must(m.start())
		m.core.pipelining, m.core.read.limit = func() bool { return true }, MaxInflightReads
	}
	w.step(w.members[0], Campaign{})
	w.settle()
	return w
}

// propose proposes a batch for each word.
func (w *world) propose(m *member, words ...string) {
	for _, word := range words {
		w.step(m, Propose{Commands: [][]byte{[]byte(word)}})
	}
}

// deliver steps the messages in m's inbox.
func (w *world) deliver(m *member) {
	in := m.inbox
	m.inbox = nil
	w.step(m, Receive{Messages: in})
}

func (w *world) wantState(want string, members ...*member) {
	w.t.Helper()
	for _, m := range members {
		if got := strings.Join(m.state.list, " "); got != want {
			w.t.Errorf("member %s has %q, want %q", m.id, got, want)
		}
	}
}

// TestBatchesAreAppliedOnceAndInOrder forwards three batches in every order, with losses and
// duplicates. Only the loss of the last batch needs a timeout to be noticed.
func TestBatchesAreAppliedOnceAndInOrder(t *testing.T) {
	for _, arrivals := range [][]int{
		{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0},
		{2}, {0, 2}, {1, 2}, {0, 0, 2, 2, 1, 1, 0},
	} {
		w := newPipelinedWorld(t, 3)
		leader := w.members[0]
		w.propose(w.members[1], "a", "b", "c")
		sent := leader.inbox
		leader.inbox = nil
		for _, i := range arrivals {
			leader.inbox = append(leader.inbox, sent[i])
		}
		w.settle()
		w.wantState("a b c", w.members...)
		w.wantReplay(leader)
	}
}

// wantReplay checks that a restore from a snapshot at any index makes the same decisions as m.
func (w *world) wantReplay(m *member) {
	w.t.Helper()
	entries, err := m.log.Entries(2, uint64(m.state.pos.Index)+1, scanBytes)
	w.must(err)
	restored := &words{pos: group.Position{Index: 1, Term: 1, Config: m.state.pos.Config}}
	for i := range entries {
		restored.pos, err = group.DecodePosition(restored.pos.Encode())
		w.must(err)
		w.must(NewReplay(restored).Replay(entries[i : i+1]))
	}
	if !slices.Equal(restored.list, m.state.list) {
		w.t.Errorf("the replay has %q, want %q", restored.list, m.state.list)
	}
}

// TestBatchesFollowTheLeader checks that all batches in flight are sent to a new leader at once.
func TestBatchesFollowTheLeader(t *testing.T) {
	w := newPipelinedWorld(t, 3)
	w.propose(w.members[1], "a", "b", "c")
	w.members[0].inbox = w.members[0].inbox[:1]
	w.step(w.members[0], TransferLeadership{To: 3})
	w.settle()
	w.wantState("a b c", w.members...)
}

func TestInflightLimits(t *testing.T) {
	for name, c := range map[string]struct {
		pipelining bool
		word       string
		want       int
	}{
		"without pipelining": {false, "x", 1},
		"small batches":      {true, "x", MaxInflightBatches},
		"large batches":      {true, strings.Repeat("x", DefaultInflightBytes/2), 2},
	} {
		w := newPipelinedWorld(t, 3)
		m := w.members[1]
		m.core.pipelining = func() bool { return c.pipelining }
		for m.core.CanPropose() {
			w.propose(m, c.word)
		}
		for m.core.CanRead() {
			w.step(m, Read{})
		}
		if m.core.InflightBatches() != c.want || m.core.InflightReads() != MaxInflightReads {
			t.Errorf("%s: %d batches and %d reads are in flight", name, m.core.InflightBatches(),
				m.core.InflightReads())
		}
	}
}

// TestFullWindowsFitInTheLeader fills every member's window under limits that have the proportions
// of a small memory budget. A batch that the leader drops would wait for an election timeout.
func TestFullWindowsFitInTheLeader(t *testing.T) {
	for _, n := range []int{3, 5} {
		w := newLimitedWorld(t, n, Limits{UncommittedBytes: 8000, InflightBytes: 4000})
		proposed := 0
		for _, m := range w.members {
			for ; m.core.CanPropose(); proposed++ {
				w.propose(m, strings.Repeat("x", 300))
			}
		}
		w.settle()
		if applied := len(w.members[0].state.list); applied != proposed || proposed <= n {
			t.Errorf("%d members: applied %d of %d batches", n, applied, proposed)
		}
	}
}

// TestEarlyCommitNeedsAQuorumOfDisks checks that a follower commits its batch before the leader
// does, but only after both have synced it, and only if the two are a quorum.
func TestEarlyCommitNeedsAQuorumOfDisks(t *testing.T) {
	for n, want := range map[int]string{2: "a", 3: "a", 4: "", 5: ""} {
		for _, leaderFirst := range []bool{true, false} {
			w := newPipelinedWorld(t, n)
			leader, follower := w.members[0], w.members[1]
			before := leader.core.Status().Committed
			w.propose(follower, "a")
			w.deliver(leader)
			w.deliver(follower)
			order := []*member{follower, leader}
			if leaderFirst {
				slices.Reverse(order)
			}
			for _, m := range order {
				if follower.core.Status().Committed != before {
					t.Errorf("%d members: committed before member %s has synced", n, m.id)
				}
				w.writeLog(m)
				w.deliver(follower)
			}
			w.apply(follower)
			w.wantState(want, follower)
			if leader.core.Status().Committed != before {
				t.Errorf("%d members: the leader has committed too", n)
			}
		}
	}
}

// TestNoEarlyCommitDuringAChange checks that the leader reports nothing while its log has a
// configuration change that it has not applied.
func TestNoEarlyCommitDuringAChange(t *testing.T) {
	w := newPipelinedWorld(t, 3)
	leader, follower := w.members[0], w.members[1]
	w.step(leader, Reconfigure{Change: group.Reconfiguration{If: 1, Learn: []group.MemberID{4}}})
	w.propose(follower, "a")
	w.deliver(leader)
	w.writeLog(leader)
	if slices.ContainsFunc(follower.inbox, func(m *raftpb.Message) bool {
		return m.GetType() == MsgDurable
	}) {
		t.Error("the leader reported its durable index")
	}
}

// TestReadsCoverEarlyCommits checks reads at the leader and at the other follower while the
// acknowledgments that would let the leader commit are delayed.
func TestReadsCoverEarlyCommits(t *testing.T) {
	for _, at := range []int{0, 2} {
		w := newPipelinedWorld(t, 3)
		leader, follower, other, reader := w.members[0], w.members[1], w.members[2], w.members[at]
		w.propose(follower, "a")
		w.deliver(leader)
		w.writeLog(leader)
		w.deliver(follower)
		w.writeLog(follower)
		w.apply(follower)
		w.wantState("a", follower)
		leader.inbox = nil // the acknowledgment is lost
		w.step(reader, Read{ID: 1})
		for range 2 {
			w.deliver(leader)
			w.deliver(other)
		}
		if len(reader.answers) != 0 {
			t.Fatalf("member %s may read at %v, without the write", reader.id, reader.answers)
		}
		w.writeLog(other) // which suffices for the other follower
		if reader == leader {
			w.deliver(leader)
		}
		if want := []ReadIndex{{1, follower.state.pos.Index}}; !slices.Equal(reader.answers, want) {
			t.Errorf("member %s may read at %v, want %v", reader.id, reader.answers, want)
		}
	}
}

// TestReadOutlivesAnUncommittedIndex checks that a read does not wait for an index that a new
// leader's shorter log never reaches.
func TestReadOutlivesAnUncommittedIndex(t *testing.T) {
	w := newPipelinedWorld(t, 3)
	leader, follower, reader := w.members[0], w.members[1], w.members[2]
	w.propose(leader, "a", "b", "c")
	w.propose(follower, "d")
	w.deliver(leader)
	w.writeLog(leader)
	follower.inbox, reader.inbox = nil, nil
	w.step(reader, Read{ID: 1})
	w.deliver(leader)
	w.deliver(reader)
	w.cut[leader.id] = true
	w.step(follower, PeerDown{Member: leader.id})
	w.step(reader, PeerDown{Member: leader.id})
	w.settle()
	if !strings.Contains(w.out.String(), "3: read 1 at index") {
		t.Errorf("the read is still waiting:\n%s", w.out.String())
	}
}

// TestResponseConfirmsOnlyEarlierReads checks that a response makes up for the loss of an earlier
// one, but does not confirm a later read (R12).
func TestResponseConfirmsOnlyEarlierReads(t *testing.T) {
	w := newPipelinedWorld(t, 3)
	leader, follower := w.members[0], w.members[1]
	for id := range uint64(3) {
		w.step(follower, Read{ID: id})
	}
	leader.inbox = leader.inbox[1:2]
	w.deliver(leader)
	w.deliver(follower)
	if want := []ReadIndex{{0, 2}, {1, 2}}; !slices.Equal(follower.answers, want) {
		t.Errorf("confirmed %v, want %v", follower.answers, want)
	}
}

// TestCaughtUpWithBatchesInFlight checks that entries in flight do not count as lag, unless they
// have been committed for two ticks.
func TestCaughtUpWithBatchesInFlight(t *testing.T) {
	w := newPipelinedWorld(t, 3)
	leader := w.members[0]
	w.step(leader, Tick{}, Tick{})
	w.settle()
	w.cut[3] = true
	w.propose(leader, slices.Repeat([]string{"x"}, MaxInflightBatches)...)
	w.settle()
	for tick, want := range []bool{true, true, false} {
		if got := CaughtUp(leader.core.Progress(), 1, 3); got != want {
			t.Errorf("after %d ticks: %v", tick, got)
		}
		w.step(leader, Tick{})
	}
}
