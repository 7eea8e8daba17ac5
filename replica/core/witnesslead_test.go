package core

import (
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// TestHeartbeatsDuringAnEngagement checks when a witness that is not engaged yet counts as active
// for CheckQuorum.
func TestHeartbeatsDuringAnEngagement(t *testing.T) {
	const timeout = WitnessCallTimeouts * 10
	var c *Core
	var w *witness
	for name, test := range map[string]struct {
		change func()
		active bool
	}{
		"engaging":         {func() { c.ticks += timeout }, true},
		"timed out":        {func() { c.ticks += timeout + 1 }, false},
		"earlier term":     {func() { c.witnesses.lead.term-- }, false},
		"not degraded":     {func() { c.witnesses.lead.degraded = false }, false},
		"not viable":       {func() { c.witnesses.lead.viable = false }, false},
		"last call failed": {func() { w.failed = true }, false},
		"invalid record":   {func() { w.record.Invalid = true }, false},
	} {
		c = ledWithWitness(t, 2).members[0].core
		w = c.witnesses.list[0]
		c.witnesses.lead = witnessLead{term: 2, degraded: true, viable: true}
		test.change()
		c.witnesses.answerHeartbeat(c, w, &raftpb.Message{Term: new(uint64(2))})
		c.node.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
			if id == uint64(testWitness) && pr.RecentActive != test.active {
				t.Errorf("%s: active %t", name, pr.RecentActive)
			}
		})
	}
}

// TestStalledLeaderDoesNotEngageTheWitness stalls the leader's disk and silences its peer at tick
// 1. An engagement would keep the peer from taking over.
func TestStalledLeaderDoesNotEngageTheWitness(t *testing.T) {
	w := ledWithWitness(t, 2)
	w.tickAll(1)
	leader := w.members[0]
	ws := &leader.core.witnesses
	w.propose(leader, "a")
	for stalled := 1; stalled <= 8; stalled++ {
		if w.step(leader, Tick{}); ws.lead.viable != (stalled < ws.patience) {
			t.Errorf("after a stall of %d ticks: viable %t", stalled, ws.lead.viable)
		}
	}
	if want := 1 + ws.patience + 1; !ws.lead.degraded || ws.lead.degradedAt != want {
		t.Errorf("got %+v, want degraded since tick %d", ws.lead, want)
	}
	if term := ws.list[0].attemptedIn; term != 0 {
		t.Errorf("engaged the witness for term %d", term)
	}
}

func TestOnlyALeaderTracksItsPeers(t *testing.T) {
	w := ledWithWitness(t, 2)
	w.tickAll(1)
	if got := w.members[1].core.witnesses.lead; got != (witnessLead{}) {
		t.Errorf("a follower tracks %+v", got)
	}
}

// TestSingleCopyStatus changes the witness of a leader whose peer has the entries up to 2.
func TestSingleCopyStatus(t *testing.T) {
	for name, test := range map[string]struct {
		witness             witness
		engaged, singleCopy bool
	}{
		"released":            {witness{counted: termIndex{2, 2}}, false, false},
		"counted":             {witness{engagedIn: 2}, true, true},
		"released, peer lags": {witness{counted: termIndex{2, 3}}, true, true},
		"engaged, not counted": {
			witness{recordClient: recordClient{record: record{Term: 2, Engaged: true}}},
			true, false,
		},
	} {
		w := ledWithWitness(t, 2)
		w.tickAll(1)
		c := w.members[0].core
		*c.witnesses.list[0] = test.witness
		if s, _ := c.Witness(); s.Engaged != test.engaged || s.SingleCopy != test.singleCopy {
			t.Errorf("%s: engaged %t, single copy %t", name, s.Engaged, s.SingleCopy)
		}
	}
}
