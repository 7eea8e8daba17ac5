package core

import (
	"log/slog"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// newWitnessWorld returns n freshly started members with a witness.
func newWitnessWorld(t *testing.T, n int) *world {
	w := &world{t: t, witness: witnessStore{record: record{Witness: testWitness, Sequence: 1}}}
	w.start(n)
	return w
}

// ledWithWitness is like ledByOne, with a witness.
func ledWithWitness(t *testing.T, n int) *world {
	w := newWitnessWorld(t, n)
	w.step(w.members[0], Campaign{})
	w.settle()
	return w
}

// TestPreVoteScheduleWithAWitness lists the ticks at which member 2 requests pre-votes, if neither
// its peers nor the witness respond. The election timeout is 10 ticks.
func TestPreVoteScheduleWithAWitness(t *testing.T) {
	for name, c := range map[string]struct {
		world      *world
		leaderDown bool
		want       []int
	}{
		"after a start":                {newWitnessWorld(t, 2), false, []int{10, 15, 20, 25}},
		"the witness is enough":        {ledWithWitness(t, 2), false, []int{10, 20}},
		"another member is needed":     {ledWithWitness(t, 4), false, []int{10, 15, 20}},
		"failover with the witness":    {ledWithWitness(t, 2), true, []int{6, 10, 20}},
		"failover without the witness": {ledWithWitness(t, 4), true, []int{1, 2, 3, 4, 5, 10, 20}},
	} {
		w := c.world
		peer, m := w.members[0], w.members[1]
		if c.leaderDown {
			w.step(m, PeerDown{Member: 1})
		}
		var got []int
		for tick := 1; tick < 30; tick++ {
			peer.inbox = nil
			w.step(m, Tick{})
			if w.writeLog(m); containsType(peer.inbox, raftpb.MsgPreVote) {
				got = append(got, tick)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: pre-votes at ticks %v, want %v", name, got, c.want)
		}
	}
}

func TestCampaignEndsWithTheElection(t *testing.T) {
	v := ledWithWitness(t, 2).members[0].core.witnesses.campaign
	if v.request != nil || len(v.granted) > 0 {
		t.Errorf("the leader still tracks %+v", v)
	}
}

// TestVoteStartsWithoutThePreVotes begins a request after a pre-vote for term 6.
func TestVoteStartsWithoutThePreVotes(t *testing.T) {
	last := termIndex{4, 10}
	for name, c := range map[string]struct {
		next          *raftpb.Message
		before, after bool // the witness's pre-vote counts
		granted       int
	}{
		"the same pre-vote":               {preVoteRequest(1, 6, last), true, true, 1},
		"a later pre-vote":                {preVoteRequest(1, 7, last), true, false, 0},
		"a vote that the witness enabled": {voteRequest(6, last), true, true, 0},
		"a vote that the members enabled": {voteRequest(6, last), false, false, 0},
	} {
		v := witnessCampaign{
			request: preVoteRequest(1, 6, last), granted: ids{1}, preVoted: c.before,
		}
		if v.begin(&Core{}, c.next); v.preVoted != c.after || len(v.granted) != c.granted {
			t.Errorf("%s: pre-voted %t, granted by %v", name, v.preVoted, v.granted)
		}
	}
}

// TestMembersVoteBeforeTheWitness checks when member 2 consults the witness. The patience is 5.
func TestMembersVoteBeforeTheWitness(t *testing.T) {
	last := termIndex{4, 10}
	better, worse := preVoteRequest(1, 6, last), preVoteRequest(1, 6, termIndex{4, 9})
	for name, test := range map[string]struct {
		isVote, preVoted           bool
		waited, silence, rivalsAge int // ticks since the request, the leader and the rival
		rival                      *raftpb.Message
		want                       bool
	}{
		"vote, too early":        {isVote: true, waited: 4},
		"vote":                   {isVote: true, waited: 5, want: true},
		"vote after a pre-vote":  {isVote: true, preVoted: true, want: true},
		"pre-vote, too early":    {waited: 1, silence: 6},
		"pre-vote":               {waited: 2, silence: 6, want: true},
		"recent leader":          {waited: 2, silence: 5},
		"better rival":           {waited: 2, silence: 6, rival: better, rivalsAge: 5},
		"better rival, long ago": {waited: 2, silence: 6, rival: better, rivalsAge: 6, want: true},
		"worse rival":            {waited: 2, silence: 6, rival: worse, want: true},
	} {
		c := &Core{
			id: 2, ticks: 100, sinceLeaderContact: test.silence,
			config: group.Configuration{Voters: ids{1, 2}, Witness: testWitness},
		}
		ws := witnesses{patience: 5, campaign: witnessCampaign{
			request: preVoteRequest(2, 6, last), requestedAt: c.ticks - test.waited,
			granted: ids{2}, preVoted: test.preVoted,
			rival: test.rival, rivalAt: c.ticks - test.rivalsAge,
		}}
		if ws.needsVote(c, test.isVote) != test.want {
			t.Errorf("%s: consults the witness: %t", name, !test.want)
		}
	}
}

func TestRivalWithTheSameLogIsNotAhead(t *testing.T) {
	last := termIndex{4, 10}
	ws := witnesses{campaign: witnessCampaign{
		request: preVoteRequest(2, 6, last), rival: preVoteRequest(1, 6, last),
	}}
	if ws.peerIsAhead(&Core{electionTicks: 10}) {
		t.Error("a lower ID counts as a longer log")
	}
}

// TestWitnessDefersToThePeers lets member 2 campaign with a fresh record, while member 1 is silent.
// If member 2 has a reverted disk, only member 1 has the newest entries (invariant R52).
func TestWitnessDefersToThePeers(t *testing.T) {
	for name, test := range map[string]struct{ peerIsAhead, justStarted, grants bool }{
		"no reason to wait":           {grants: true},
		"the peer has a longer log":   {peerIsAhead: true},
		"the member has just started": {justStarted: true},
	} {
		world := ledWithWitness(t, 2)
		m := world.members[1]
		world.step(m, Campaign{})
		world.writeLog(m)
		c, ws := m.core, &m.core.witnesses
		c.ticks, c.sinceLeaderContact, ws.campaign.requestedAt, ws.list[0].loadedAt = 20, 20, 2, 10
		ws.hadLeader = !test.justStarted
		if test.peerIsAhead {
			ws.campaign.ahead, ws.campaign.aheadAt = 1, c.ticks
		}
		if grants := ws.advanceCandidate(c, ws.list[0]); grants != test.grants {
			t.Errorf("%s: granted %t", name, grants)
		}
	}
}

// TestPreVoteNeedsAFreshRecord starts at tick 20, with a pre-vote that was requested at tick 2 and
// a record that was loaded at tick 10.
func TestPreVoteNeedsAFreshRecord(t *testing.T) {
	var v *witnessCampaign
	var w *witness
	for name, test := range map[string]struct {
		change        func()
		grants, loads bool
	}{
		"fresh":                     {func() {}, true, false},
		"older than a timeout":      {func() { w.loadedAt-- }, false, true},
		"not loaded":                {func() { w.version = "" }, false, true},
		"loaded with the request":   {func() { v.requestedAt = 10 }, true, false},
		"loaded before the request": {func() { v.requestedAt = 11 }, false, true},
		"already granted":           {func() { w.answered = true }, false, false},
		"request of another phase": {
			func() { v.request.Type = raftpb.MsgVote.Enum() }, false, false,
		},
	} {
		world := ledWithWitness(t, 2)
		m := world.members[1]
		world.step(m, Campaign{})
		world.writeLog(m)
		c, ws := m.core, &m.core.witnesses
		v, w = &ws.campaign, ws.list[0]
		c.ticks, c.sinceLeaderContact, v.requestedAt, w.loadedAt = 20, 20, 2, 10
		test.change()
		grants := ws.advanceCandidate(c, w)
		if loads := len(ws.calls) > 0; grants != test.grants || loads != test.loads {
			t.Errorf("%s: granted %t, loaded %t", name, grants, loads)
		}
	}
}

func TestPatienceExceedsTheHeartbeatInterval(t *testing.T) {
	m := newWorld(t, 1).members[0]
	c, err := New(Config{
		ID: m.id, Log: m.log, Position: m.state.pos, CurrentPosition: m.state.Position,
		ElectionTicks: 10, HeartbeatTicks: 8, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := c.witnesses.patience; got <= 8 {
		t.Errorf("a peer counts as down after %d ticks, with a heartbeat every 8", got)
	}
}
