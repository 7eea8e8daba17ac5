package driver

import (
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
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

// newStalledLeader returns the leader of three members. Only its loop runs from now on, so that its
// log writer and applier make no progress.
func newStalledLeader(t *testing.T, cfg Config) manualMember {
	m := newManualMember(t, cfg)
	m.events = append(m.events, core.Campaign{})
	m.tick(1)
	for _, kind := range []raftpb.MessageType{raftpb.MsgPreVoteResp, raftpb.MsgVoteResp} {
		m.respond(kind, 0)
		m.tick(1)
	}
	return m
}

// report delivers a response to a heartbeat.
func (m manualMember) report(from, applied uint64, age int) {
	kind := raftpb.MsgHeartbeatResp
	msg := &raftpb.Message{Type: &kind, From: &from, To: new(uint64(1)), Term: new(uint64(2))}
	msg.Index, msg.LogTerm = &applied, new(uint64(age))
	m.Receive(group.MemberID(from), []*raftpb.Message{msg})
	m.runOnce()
}

// tickLoop ticks only the loop, and returns the target of the transfer that this began, or 0.
func (m manualMember) tickLoop() (to group.MemberID) {
	m.t.Helper()
	if err := m.Tick(); err != nil {
		m.t.Fatal(err)
	}
	// Drop the request, so that the member remains the leader.
	m.events = slices.DeleteFunc(m.events, func(e core.Event) bool {
		transfer, ok := e.(core.TransferLeadership)
		to = max(to, transfer.To)
		return ok
	})
	m.runOnce()
	return to
}

func TestLeaderWithStalledLogTransfersLeadership(t *testing.T) {
	for _, writes := range []bool{false, true} {
		m := newStalledLeader(t, testConfig(t, 1, 2, 3))
		var got, want []int
		if writes {
			want = []int{10, 20}
			if _, err := m.Submit([]byte("x")); err != nil {
				t.Fatal(err)
			}
		}
		m.runOnce()
		for tick := 1; tick <= 25; tick++ {
			m.Unreachable(3) // other events keep arriving
			m.respond(raftpb.MsgHeartbeatResp, 0)
			if m.tickLoop() != 0 {
				got = append(got, tick)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("transfers at ticks %v, want %v", got, want)
		}
	}
}

// TestLeaderWithStalledStateMachine has a leader that has committed entry 2, but never applies it.
func TestLeaderWithStalledStateMachine(t *testing.T) {
	// A follower returns its applied index and the age of its backlog at a tick.
	type follower func(tick int) (applied uint64, age int)
	prompt := func(int) (uint64, int) { return 2, 0 }
	stalled := func(tick int) (uint64, int) { return 1, tick }
	unaware := func(int) (uint64, int) { return 1, 0 }
	slow := func(tick int) (uint64, int) {
		if tick <= 10 {
			return stalled(tick)
		}
		return prompt(tick)
	}
	for name, c := range map[string]struct {
		stallTicks int
		followers  [2]follower
		to         group.MemberID
		at         int // the tick of the first transfer
		reported   bool
	}{
		"one follower applies":  {8, [2]follower{stalled, prompt}, 3, 9, true},
		"disabled":              {0, [2]follower{prompt, prompt}, 0, 0, false},
		"all are stalled":       {8, [2]follower{stalled, stalled}, 0, 0, false},
		"none has applied more": {8, [2]follower{unaware, unaware}, 0, 0, false},
		"the command is slow":   {8, [2]follower{slow, slow}, 2, 25, true},
	} {
		cfg := testConfig(t, 1, 2, 3)
		cfg.StallTicks = c.stallTicks
		now := time.Unix(1, 0)
		cfg.Now = func() time.Time { return now }
		m := newStalledLeader(t, cfg)
		m.respond(raftpb.MsgAppResp, 2)
		m.runOnce()
		m.pendingAppends = 0 // the log works
		var to group.MemberID
		var at int
		for tick := 1; tick <= 60; tick++ {
			now = now.Add(time.Second)
			for i, f := range c.followers {
				applied, age := f(tick)
				m.report(uint64(2+i), applied, age)
			}
			if target := m.tickLoop(); to == 0 && target != 0 {
				to, at = target, tick
			}
		}
		if reported := m.ApplyStall(time.Second) > 0; to != c.to || at != c.at ||
			reported != c.reported {
			t.Errorf("%s: transfer to %d at tick %d, reported %t; want %d, %d, %t", name, to, at,
				reported, c.to, c.at, c.reported)
		}
	}
}

func TestSuccessorCanApply(t *testing.T) {
	for name, c := range map[string]struct {
		ages    [2]int
		down    group.MemberID
		want    core.Event
		lagging []group.MemberID
	}{
		"equal":       {[2]int{1, 0}, 0, core.TransferToAny{}, nil},
		"one lags":    {[2]int{9, 0}, 0, core.TransferLeadership{To: 3}, []group.MemberID{2}},
		"both lag":    {[2]int{9, 90}, 0, core.TransferLeadership{To: 2}, []group.MemberID{2, 3}},
		"best exited": {[2]int{9, 0}, 3, core.TransferToAny{}, []group.MemberID{2}},
		"no reports":  {[2]int{-1, -1}, 0, core.TransferToAny{}, nil},
	} {
		m := newStalledLeader(t, testConfig(t, 1, 2, 3))
		m.respond(raftpb.MsgAppResp, 2)
		m.tick(1)
		for i, age := range c.ages {
			if age >= 0 {
				m.report(uint64(2+i), 1, age)
			}
		}
		if c.down != 0 {
			m.PeerDown(c.down)
			m.runOnce()
		}
		var lagging []group.MemberID
		for _, p := range m.Progress() {
			if p.Lagging {
				lagging = append(lagging, p.Member)
			}
		}
		if got := m.TransferToBest(); got != c.want || !slices.Equal(lagging, c.lagging) {
			t.Errorf("%s: %#v, lagging %v", name, got, lagging)
		}
	}
}

// hangsInline calls during while the loop applies entries.
type hangsInline struct {
	*positionOnly
	during func()
}

func (s hangsInline) ApplyQuick(entries []group.Entry, pos group.Position) (bool, error) {
	s.during()
	return true, s.Apply(entries, pos)
}

func TestStallOfTheLoopIsReported(t *testing.T) {
	var m manualMember
	var got []time.Duration
	now := time.Unix(1, 0)
	cfg := testConfig(t, 1)
	cfg.StallTicks, cfg.Now = 5, func() time.Time { return now }
	cfg.StateMachine = hangsInline{cfg.StateMachine.(*positionOnly), func() {
		for range 2 {
			now = now.Add(3 * time.Second)
			got = append(got, m.ApplyStall(time.Second))
		}
	}}
	m = newManualMember(t, cfg)
	m.tick(1)
	got = append(got, m.ApplyStall(time.Second))
	if want := []time.Duration{0, 6 * time.Second, 0}; !slices.Equal(got, want) {
		t.Errorf("stalls %v, want %v", got, want)
	}
}
