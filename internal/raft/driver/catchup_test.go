package driver

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	testReadTime = 2 * time.Millisecond
	// Each message to the lagging follower has testMessageEntries, and testWindow are in flight.
	testMessageEntries, testWindow = 10, 8
)

// laggingGroup is a leader, a follower that responds at once (2), and one that the test drives (3).
type laggingGroup struct {
	manualMember
	Environment
	term       uint64
	now        time.Time
	alarm      time.Time
	attachment []*raftpb.Message    // is added to all responses
	stopped    bool                 // member 2 does not respond
	sent       [4][]*raftpb.Message // by recipient, and not yet acknowledged
}

// slowLog advances the clock for each read of a full message.
type slowLog struct {
	Log
	now *time.Time
}

func (l slowLog) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if hi-lo > testMessageEntries {
		hi, *l.now = lo+testMessageEntries, l.now.Add(testReadTime)
	}
	return l.Log.Entries(lo, hi, maxSize)
}

func (g *laggingGroup) Yield() {}

func (g *laggingGroup) Send(to group.MemberID, messages []*raftpb.Message) {
	for _, m := range messages {
		if len(m.GetEntries()) > 0 {
			g.sent[to] = append(g.sent[to], m)
		}
	}
}

// newLaggingGroup returns a group in which member 3 has a full window of old entries in flight.
func newLaggingGroup(t *testing.T, ticksBehind int) *laggingGroup {
	g := &laggingGroup{now: time.Unix(1, 0)}
	cfg := testConfig(t, 1, 2, 3)
	cfg.Env, cfg.Log, cfg.Now = g, slowLog{cfg.Log, &g.now}, func() time.Time { return g.now }
	cfg.Limits.Core.InflightAppends, cfg.Limits.Core.ApplyBytes = testWindow, 1<<20
	cfg.Pipelining = func() bool { return true }
	g.manualMember = newManualMember(t, cfg)
	g.Do(func(*core.Core) []core.Event { return []core.Event{core.Campaign{}} })
	g.run()
	g.term = uint64(g.Leadership().Term) + 1
	for _, kind := range []raftpb.MessageType{raftpb.MsgPreVoteResp, raftpb.MsgVoteResp} {
		g.respond(2, kind, 0)
		g.run()
	}
	if g.Leadership().Role != core.Leader {
		t.Fatalf("not elected: %+v", g.Leadership())
	}
	g.commit(1000)
	for range ticksBehind {
		g.commit(1) // the leader would step down without responses
		g.tick(1)
	}
	g.acknowledge(3) // the probe
	g.commit(1)
	g.now = g.now.Add(time.Second)
	if len(g.sent[3]) != testWindow {
		t.Fatalf("%d messages are in flight", len(g.sent[3]))
	}
	return g
}

func (g *laggingGroup) respond(from group.MemberID, kind raftpb.MessageType, index uint64) {
	g.Receive(from, []*raftpb.Message{{
		Type: &kind, From: new(uint64(from)), To: new(uint64(1)), Term: &g.term,
		Index: &index, Responses: g.attachment,
	}})
}

func (g *laggingGroup) acknowledge(from group.MemberID) {
	for _, m := range g.sent[from] {
		g.respond(from, raftpb.MsgAppResp, m.GetIndex()+uint64(len(m.GetEntries())))
	}
	g.sent[from] = nil
}

func (g *laggingGroup) run() {
	g.t.Helper()
	for again := true; again; again = !g.stopped && len(g.sent[2]) > 0 {
		if !g.stopped {
			g.acknowledge(2)
		}
		g.Alarm()
		err := g.settle()
		if err == nil {
			g.alarm, err = g.RunOnce()
		}
		if err != nil {
			g.t.Fatal(err)
		}
	}
}

func (g *laggingGroup) commit(entries int) {
	for range entries {
		g.Do(func(*core.Core) []core.Event {
			return []core.Event{core.Propose{Commands: [][]byte{{1}}}}
		})
		g.run()
	}
}

func (g *laggingGroup) expectSent(when string, want int) {
	g.t.Helper()
	if got := len(g.sent[3]); got != want {
		g.t.Fatalf("%s: sent %d messages to the lagging follower, want %d", when, got, want)
	}
}

// pause makes the leader step one acknowledgment of a full window, and hold the others.
func (g *laggingGroup) pause() {
	g.t.Helper()
	g.acknowledge(3)
	g.run()
	g.expectSent("after the acknowledgments", 1)
}

func TestCatchUpTakesAShareOfTheLoop(t *testing.T) {
	g := newLaggingGroup(t, lagTicks)
	began := g.now
	g.pause()
	for n := 2; n <= testWindow; n++ {
		g.now = g.alarm
		g.run()
		g.expectSent("after a pause", n)
	}
	want := ((testWindow-1)*catchUpShare + 1) * testReadTime
	if took := g.now.Sub(began); took != want || g.PacesCatchUp() {
		t.Errorf("a window took %v, want %v; acknowledgments are held: %v", took, want,
			g.PacesCatchUp())
	}
}

func TestCatchUpOutrunsTheWrites(t *testing.T) {
	g := newLaggingGroup(t, lagTicks)
	g.pause()
	g.commit(testMessageEntries/minCatchUpSpeed - 1)
	g.expectSent("after few writes", 1)
	g.commit(1)
	g.expectSent("after more writes", 2)
}

func TestCatchUpIsNotPacedIfTheQuorumNeedsIt(t *testing.T) {
	g := newLaggingGroup(t, lagTicks)
	g.pause()
	g.stopped = true
	g.commit(1)
	g.tick(2)
	g.expectSent("without commits", testWindow)
}

func TestCatchUpFollowsAJumpOfTheCommitIndex(t *testing.T) {
	g := newLaggingGroup(t, lagTicks)
	g.pause()
	g.stopped = true
	g.commit(3 * testMessageEntries / minCatchUpSpeed)
	g.stopped = false
	g.run()
	g.expectSent("after the jump", 1+3)
}

// A follower attaches its history to every message until it has an entry of the current term.
func TestCatchUpFromAnEarlierTermIsPaced(t *testing.T) {
	g := newLaggingGroup(t, lagTicks)
	g.attachment = []*raftpb.Message{{Context: g.History().History().Encode()}}
	g.pause()
}

func TestNothingIsReadForAnUnreachableFollower(t *testing.T) {
	g := newLaggingGroup(t, lagTicks)
	g.pause()
	g.Unreachable(3)
	g.now = g.alarm
	g.run()
	g.expectSent("after the pause", 1)
}

func TestAShortLagIsNotPaced(t *testing.T) {
	g := newLaggingGroup(t, lagTicks-1)
	g.acknowledge(3)
	g.run()
	g.expectSent("after the acknowledgments", testWindow)
}
