package driver

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
)

// respond queues a response of term 2 from members 2 and 3 for the Core.
func (m manualMember) respond(kind raftpb.MessageType, index uint64) {
	for _, from := range []uint64{2, 3} {
		m.events = append(m.events, core.Receive{Messages: []*raftpb.Message{{
			Type: &kind, From: &from, To: new(uint64(1)), Term: new(uint64(2)), Index: &index,
		}}})
	}
}

func (m manualMember) runOnce() {
	m.t.Helper()
	if _, err := m.RunOnce(); err != nil {
		m.t.Fatal(err)
	}
}

// TestStalledLeaderTransfersLeadership runs only the loop of a leader, so that its log writer and
// applier make no progress. Other events keep arriving.
func TestStalledLeaderTransfersLeadership(t *testing.T) {
	write := func(m manualMember) {
		if _, err := m.Submit([]byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	apply := func(m manualMember) { m.respond(raftpb.MsgAppResp, 2) }
	for name, c := range map[string]struct {
		begin      func(manualMember)
		stallTicks int
		want       []int // ticks at which a transfer begins
	}{
		"idle":                     {func(manualMember) {}, 4, nil},
		"disk":                     {write, 0, []int{10}},
		"state machine":            {apply, 4, []int{4, 8, 12}},
		"state machine, unlimited": {apply, 0, nil},
	} {
		cfg := testConfig(t, 1, 2, 3)
		cfg.StallTicks = c.stallTicks
		m := newManualMember(t, cfg)
		m.events = append(m.events, core.Campaign{})
		m.tick(1)
		for _, kind := range []raftpb.MessageType{raftpb.MsgPreVoteResp, raftpb.MsgVoteResp} {
			m.respond(kind, 0)
			m.tick(1)
		}
		c.begin(m)
		m.runOnce()
		var got []int
		for tick := 1; tick <= 12; tick++ {
			m.Unreachable(3)
			m.respond(raftpb.MsgHeartbeatResp, 0)
			if err := m.Tick(); err != nil {
				t.Fatal(err)
			}
			if slices.ContainsFunc(m.events, func(e core.Event) bool {
				_, ok := e.(core.TransferLeadership)
				return ok
			}) {
				got = append(got, tick)
			}
			m.runOnce()
		}
		if role := m.Leadership().Role; role != core.Leader || !slices.Equal(got, c.want) {
			t.Errorf("%s: %s, transfers at ticks %v, want %v", name, role, got, c.want)
		}
	}
}
