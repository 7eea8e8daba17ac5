package core

import (
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// tickHolding advances all clocks. It returns the proposals that were forwarded to the leader in
// the meantime, instead of delivering them.
func (w *world) tickHolding(leader *member, ticks int) (held []*raftpb.Message) {
	hold := func() {
		leader.inbox = slices.DeleteFunc(leader.inbox, func(m *raftpb.Message) bool {
			if m.GetType() == raftpb.MsgProp {
				held = append(held, m)
			}
			return m.GetType() == raftpb.MsgProp
		})
	}
	for hold(); ticks > 0; ticks-- {
		for _, m := range w.members {
			w.step(m, Tick{})
		}
		hold()
		w.settle()
	}
	return held
}

func entryCount(messages []*raftpb.Message) (n int) {
	for _, m := range messages {
		n += len(m.GetEntries())
	}
	return n
}

// TestRetryOmitsWithdrawnCommands checks the batches of a leader that was partitioned.
func TestRetryOmitsWithdrawnCommands(t *testing.T) {
	w := newPipelinedWorld(t, 3)
	old := w.members[0]
	w.cut[old.id] = true
	w.step(old, Propose{Commands: [][]byte{[]byte("a"), []byte("b"), []byte("c")}})
	w.propose(old, "d", "e")
	w.step(old, Withdraw{Seq: 1, Positions: []int{0}}, Withdraw{Seq: 1, Positions: []int{1}},
		Withdraw{Seq: 2, Positions: []int{0}})
	w.step(w.members[1], PeerDown{Member: old.id})
	w.step(w.members[2], PeerDown{Member: old.id})
	w.settle()
	w.cut[old.id] = false
	w.step(w.members[1], Tick{})
	w.step(w.members[2], Tick{})
	w.settle()
	w.wantState("b e", w.members...)
}

func TestLateForwardIsDropped(t *testing.T) {
	for ticks, want := range map[int]string{ForwardTimeouts * 10: "a", ForwardTimeouts*10 + 1: ""} {
		w := newPipelinedWorld(t, 3)
		leader, follower := w.members[0], w.members[1]
		w.propose(follower, "a")
		w.step(follower, Withdraw{Seq: 1, Positions: []int{0}})
		leader.inbox = w.tickHolding(leader, ticks)
		w.settle()
		w.wantState(want, w.members...)
		w.propose(follower, "b")
		w.settle()
		w.wantState(strings.TrimSpace(want+" b"), w.members...)
	}
}

// TestLargeForwardCrossesANarrowLink delays 4 MiB for nine election timeouts.
func TestLargeForwardCrossesANarrowLink(t *testing.T) {
	for waitTicks, want := range map[int]bool{0: true, 1000: true, ForwardTimeouts * 10: false} {
		w := newPipelinedWorld(t, 3)
		leader := w.members[0]
		leader.core.forwarding.waitTicks = waitTicks
		before := leader.state.pos.Index
		w.propose(w.members[1], strings.Repeat("x", 4<<20))
		held := w.tickHolding(leader, 90)
		leader.inbox = held[:1]
		w.settle()
		if applied := leader.state.pos.Index > before; applied != want || len(held) > 2 {
			t.Errorf("callers wait for %d ticks: %d copies; applied: %v", waitTicks, len(held),
				applied)
		}
	}
}

// TestRetriesDoNotAmplify delays a window of large batches for six election timeouts.
func TestRetriesDoNotAmplify(t *testing.T) {
	const batches = 20
	w := newPipelinedWorld(t, 3)
	leader, follower := w.members[0], w.members[1]
	before := leader.state.pos.Index
	w.propose(follower, slices.Repeat([]string{strings.Repeat("x", 2000)}, batches)...)
	leader.inbox = w.tickHolding(leader, 60)
	if sent := entryCount(leader.inbox); sent != batches+2 {
		t.Errorf("sent %d copies of %d batches, want two probes", sent, batches)
	}
	w.settle()
	if appended := leader.state.pos.Index - before; appended != batches {
		t.Errorf("the leader appended %d entries for %d batches", appended, batches)
	}
}

// TestStalledDiskCausesNoRetry checks a follower that has received its batch back from the leader.
func TestStalledDiskCausesNoRetry(t *testing.T) {
	w := newPipelinedWorld(t, 3)
	leader, follower := w.members[0], w.members[1]
	w.propose(follower, "a")
	w.deliver(leader)
	w.deliver(follower)
	follower.appends = nil
	if held := w.tickHolding(leader, 50); len(held) > 0 {
		t.Errorf("sent %d more copies", entryCount(held))
	}
}

func TestProbeRecoversALostWindow(t *testing.T) {
	w := newPipelinedWorld(t, 3)
	leader := w.members[0]
	w.propose(w.members[1], "a", "b", "c")
	leader.inbox = nil
	leader.inbox = w.tickHolding(leader, 11)
	w.settle()
	w.wantState("a b c", w.members...)
}

// TestIndexRequestNeedsNoDisk checks a request whose index no follower has synced.
func TestIndexRequestNeedsNoDisk(t *testing.T) {
	w := newPipelinedWorld(t, 3)
	leader, follower := w.members[0], w.members[1]
	w.propose(follower, "a")
	w.deliver(leader)
	w.writeLog(leader)
	w.step(leader, RequestIndex{ID: 1})
	w.deliver(follower)
	fx, err := leader.core.Step(Receive{Messages: leader.inbox})
	w.must(err)
	want := []ReadIndex{{1, leader.core.Status().Committed + 1}}
	if !slices.Equal(fx.Indexes, want) {
		t.Errorf("got %v, want %v", fx.Indexes, want)
	}
}

func TestOtherTrafficDoesNotDelayAProbe(t *testing.T) {
	w := newPipelinedWorld(t, 3)
	leader := w.members[0]
	w.propose(w.members[1], "lost")
	leader.inbox = nil
	for range 11 {
		w.propose(leader, "other")
		w.tickAll(1)
	}
	if !slices.Contains(leader.state.list, "lost") {
		t.Error("the batch was not sent again after an election timeout")
	}
}

func TestWithdrawalOfAnAppliedBatchIsIgnored(t *testing.T) {
	w := newPipelinedWorld(t, 3)
	w.propose(w.members[1], "a")
	w.settle()
	_, err := w.members[1].core.Step(Withdraw{Seq: 1, Positions: []int{0}})
	w.must(err)
}

func TestBatchOfAnotherMemberIsNoDuplicate(t *testing.T) {
	w := newPipelinedWorld(t, 3)
	w.step(w.members[0], Receive{Messages: []*raftpb.Message{{
		Type: raftpb.MsgProp.Enum(), From: new(uint64(2)), To: new(uint64(1)),
		Entries: []*raftpb.Entry{batchEntry(2, 1, "a"), batchEntry(3, 1, "b")},
	}}})
	w.settle()
	w.wantState("a b", w.members...)
}
