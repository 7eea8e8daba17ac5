package latency

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/replica/group"
)

// scene describes three members during one interval. m1 leads unless leader is set. Arrays are
// indexed by member ID, and durations are in milliseconds.
type scene struct {
	leader group.MemberID
	// sync and apply are added to those of a healthy member.
	sync, apply [4]float32
	// distance is added to every round trip, and always has been. delay is new, and is added to
	// the links of one member. fromStart makes it as old as the members.
	distance  float32
	delay     [4]float32
	fromStart bool
	// writes is the mean latency at each member that has clients, of which throttled is a part.
	writes    [4]float32
	throttled float32
	// share is the throttled client's part of the cost. limited gives it a rate limit.
	share    float32
	limited  bool
	count    float32 // of each member's writes; 200 if it is 0
	lister   traffic.Usage
	election bool
	// longest is the wait of the slowest write, and paused how long each member did not run. Both
	// end in the middle of the interval, as an election does, unless earlier moves them.
	longest int64
	paused  [4]int64
	earlier [4]int64 // that of index 0 is for the write
	// silent reports nothing. down is also disconnected.
	silent, down group.MemberID
}

var batchJob = traffic.Identity{Address: "10.0.0.9", User: "batch", API: "grpc"}

// membersOf returns the reports for consecutive intervals. noise returns a factor for each value.
func membersOf(noise func() float32, scenes ...scene) (all []*MemberTimes) {
	for id := group.MemberID(1); id <= 3; id++ {
		report := MemberTop{}
		for i, s := range scenes {
			if id != s.silent && id != s.down {
				s.record(&report, id, int64(i)*intervalSeconds, noise)
			}
		}
		all = append(all, report.Times(id, fmt.Sprint("m", id)))
	}
	return all
}

func (s scene) record(r *MemberTop, id group.MemberID, start int64, noise func() float32) {
	count := s.count
	if count == 0 {
		count = 200
	}
	span := func(millis, earlier int64) traffic.Span {
		end := 1000*start + 5000 - earlier
		return traffic.Span{From: end - millis, To: end}
	}
	sample := StageSample{
		Start: start, Leader: max(s.leader, 1),
		Sync:  StageTime{count, count * (1 + s.sync[id]) * noise()},
		Apply: StageTime{count, count * (0.1 + s.apply[id]) * noise()},
	}
	if s.paused[id] > 0 {
		sample.Pause = Pause{span(s.paused[id], s.earlier[id])}
	}
	if s.election {
		sample.Election = span(3000, s.earlier[id])
	}
	for peer := group.MemberID(1); peer <= 3; peer++ {
		best := 0.2 + s.distance
		took := best + s.delay[id] + s.delay[peer]
		if s.fromStart {
			best = took
		}
		if peer == s.down {
			sample.Links = append(sample.Links, LinkTiming{Peer: peer})
		} else if peer != id {
			sample.Links = append(sample.Links, LinkTiming{
				Peer: peer, Connected: true, RoundTrip: StageTime{1, took * noise()}, Best: best,
			})
		}
	}
	r.Stages = append(r.Stages, sample)
	if s.writes[id] == 0 {
		return
	}
	t := traffic.Timings{Start: time.Unix(start, 0), Seconds: 10, Cost: count + s.lister.Cost}
	t.Kinds[traffic.Write] = traffic.Timing{
		Count: count, Quorum: count, Total: count * s.writes[id] * noise(),
		Throttled: count * s.throttled,
	}
	t.Lister = s.lister
	t.Stall = span(s.longest, s.earlier[0])
	if s.throttled > 0 {
		t.Throttled = traffic.Usage{Client: batchJob, Count: count, Millis: count * s.throttled}
		t.Throttled.RateLimited = s.limited
		t.Busiest = traffic.Usage{Client: batchJob, Cost: s.share * t.Cost}
	}
	r.Timings = append(r.Timings, t)
}

func summaries(causes []Cause) string {
	var all []string
	for _, c := range causes {
		c.describe(false)
		all = append(all, c.Summary)
	}
	slices.Sort(all)
	return strings.Join(all, "; ")
}

// TestLatencyCauses varies every measurement of each scene by up to a tenth.
func TestLatencyCauses(t *testing.T) {
	type at = [4]float32
	type ms = [4]int64
	lists := func(cost, millis float32) traffic.Usage {
		return traffic.Usage{Client: batchJob, Count: 100, Cost: cost, Millis: millis}
	}
	const lister = "large range reads by user batch at 10.0.0.9 (grpc)"
	for name, c := range map[string]struct {
		scene
		largest, causes, notes string
	}{
		"healthy":  {scene{writes: at{1: 1.4, 2: 1.6}}, "disk", "", ""},
		"busy":     {scene{writes: at{1: 80, 2: 80}, sync: at{0, 4, 4, 4}}, "queueing", "", ""},
		"distant":  {scene{distance: 30, writes: at{1: 32, 2: 32}}, "network", "", ""},
		"a hiccup": {scene{count: 1, sync: at{1: 60}, writes: at{1: 62}}, "disk", "", ""},
		"regions": {scene{distance: 15, delay: at{3: 60}, fromStart: true, writes: at{3: 80}},
			"network", "", ""},
		"leader's disk": {scene{sync: at{1: 40}, writes: at{1: 60, 2: 2}},
			"disk", "slow disk on m1", ""},
		"idle follower's disk": {scene{sync: at{3: 40}, writes: at{1: 1.4, 2: 1.6}},
			"disk", "", "slow disk on m3"},
		"idle follower's disk, busy": {scene{sync: at{3: 40}, writes: at{1: 60}},
			"queueing", "", "slow disk on m3"},
		"serving follower's disk": {scene{sync: at{3: 40}, writes: at{3: 60}},
			"disk", "slow disk on m3", ""},
		"both followers' disks": {scene{sync: at{2: 40, 3: 50}, writes: at{1: 60}},
			"disk", "slow disk on m2; slow disk on m3", ""},
		"only follower's disk": {scene{down: 2, sync: at{3: 40}, writes: at{1: 60}},
			"disk", "slow disk on m3", ""},
		"leader's links": {scene{delay: at{1: 50}, writes: at{1: 52, 2: 52}},
			"network", "slow links of m1", ""},
		"serving follower's links": {scene{delay: at{3: 50}, writes: at{1: 1.4, 3: 52}},
			"network", "slow links of m3", ""},
		"links from the start": {scene{delay: at{3: 50}, fromStart: true, writes: at{3: 52}},
			"network", "slow links of m3", ""},
		"idle follower's links": {scene{delay: at{3: 50}, writes: at{1: 1.4}},
			"disk", "", "slow links of m3"},
		"only link": {scene{down: 2, delay: at{3: 50}, writes: at{1: 52}},
			"network", "slow link between m1 and m3", ""},
		"all links": {scene{delay: at{0, 20, 20, 20}, writes: at{1: 42}},
			"network", "slow links between all members", ""},
		"apply": {scene{apply: at{1: 80}, count: 50, writes: at{1: 90}},
			"apply", "slow apply on m1", ""},
		"long lists":  {scene{lister: lists(1e5, 9000), writes: at{1: 1.4}}, "disk", lister, ""},
		"short lists": {scene{lister: lists(1e5, 500), writes: at{1: 30}}, "queueing", lister, ""},
		"light lists": {scene{lister: lists(1e5, 500), writes: at{1: 1.4}}, "disk", "", ""},
		"slow reader": {scene{lister: lists(2000, 9000), writes: at{1: 1.4}}, "disk", "", ""},
		"equals":      {scene{throttled: 90, share: 0.4, writes: at{1: 110}}, "queueing", "", ""},
		"alone":       {scene{throttled: 90, share: 1, writes: at{1: 110}}, "queueing", "", ""},
		"flood": {scene{throttled: 90, share: 0.95, writes: at{1: 110}},
			"queueing", "throttling of user batch at 10.0.0.9 (grpc)", ""},
		"rate limit": {scene{throttled: 90, limited: true, share: 0.4, writes: at{1: 110}},
			"queueing", "throttling of user batch at 10.0.0.9 (grpc)", ""},
		"election": {scene{election: true, longest: 1200, writes: at{2: 300}},
			"queueing", "leader election", ""},
		"handover, busy": {
			scene{election: true, longest: 300, earlier: ms{-4000}, writes: at{2: 60}},
			"queueing", "", ""},
		"pauses in turn, busy": {
			scene{paused: ms{2: 700, 3: 700}, earlier: ms{3: 4000}, longest: 300,
				writes: at{1: 60}},
			"queueing", "", "pause of m2; pause of m3"},
		"handover": {scene{election: true, writes: at{2: 1.6}}, "disk", "", ""},
		"election for one write of many": {
			scene{election: true, count: 5000, longest: 1200, writes: at{2: 1.6}},
			"disk", "leader election", ""},
		"both followers' pauses": {
			scene{paused: ms{2: 900, 3: 900}, longest: 900, writes: at{1: 30}},
			"queueing", "pause of m2; pause of m3", ""},
		"both followers' pauses, and a write still waits": {
			scene{paused: ms{2: 900, 3: 900}, writes: at{1: 1.4}},
			"disk", "pause of m2; pause of m3", ""},
		"follower misses its leader after a pause": {
			scene{paused: ms{3: 3000}, election: true, longest: 3000, writes: at{3: 30}},
			"queueing", "pause of m3", ""},
		"only follower's pause": {
			scene{down: 2, paused: ms{3: 900}, longest: 900, writes: at{1: 30}},
			"queueing", "pause of m3", ""},
		"leader's pause": {scene{paused: ms{1: 900}, longest: 900, writes: at{2: 30}},
			"queueing", "pause of m1", ""},
		"serving follower's pause": {scene{paused: ms{3: 900}, writes: at{3: 1.6}},
			"disk", "pause of m3", ""},
		"idle follower's pause, busy": {scene{paused: ms{3: 900}, writes: at{1: 60}},
			"queueing", "", "pause of m3"},
		"old follower may be the slow one": {scene{silent: 2, down: 3, writes: at{1: 60}},
			"unknown", "", ""},
		"old follower is not needed": {scene{silent: 2, writes: at{1: 60}}, "queueing", "", ""},
		"old follower may be the fast one": {scene{silent: 2, sync: at{3: 40}, writes: at{1: 1.4}},
			"disk", "", "slow disk on m3"},
	} {
		for seed := range uint64(20) {
			random := rand.New(rand.NewPCG(seed, 0))
			noise := func() float32 { return 0.9 + 0.2*random.Float32() }
			l := Explain(membersOf(noise, c.scene))
			l.advise(0, 3, false)
			w := l.Writes
			parts := map[string]float64{
				"queueing": w.Queueing, "disk": w.Disk, "network": w.Network, "apply": w.Apply,
				"unknown": w.Unknown,
			}
			sum := w.Queueing + w.Disk + w.Network + w.Apply + w.Unknown
			if summaries(l.Causes) != c.causes || summaries(l.Notes) != c.notes ||
				(l.Advice != "") != (c.causes == "" && c.largest == "queueing") ||
				parts[c.largest] < w.Total/2 || math.Abs(sum-w.Total) > 0.01 {
				t.Errorf("%s, seed %d: got causes %q, notes %q and %+v", name, seed,
					summaries(l.Causes), summaries(l.Notes), w)
				break
			}
		}
	}
}

// TestLatencyAcrossALeaderChange has a slow link that matters only while its member leads.
func TestLatencyAcrossALeaderChange(t *testing.T) {
	delay := [4]float32{3: 50}
	before := scene{delay: delay, writes: [4]float32{1: 1.4}}
	during := scene{leader: 3, delay: delay, writes: [4]float32{1: 52}}
	l := Explain(membersOf(func() float32 { return 1 }, before, during, during, before))
	if summaries(l.Causes) != "slow links of m3" || len(l.Notes) > 0 || len(l.Timeline) != 4 {
		t.Fatalf("got %+v", l)
	}
	if c := l.Causes[0]; c.From.Unix() != 10 || c.To.Unix() != 30 {
		t.Errorf("the cause lasts from %v to %v, want the second and third interval", c.From, c.To)
	}
}

func TestElectionIsSampledAfterTheWriteHasEnded(t *testing.T) {
	delayed := scene{longest: 1200, earlier: [4]int64{-4900}, writes: [4]float32{2: 8}}
	sampled := scene{election: true, earlier: [4]int64{2: 5000}, writes: [4]float32{2: 1.6}}
	l := Explain(membersOf(func() float32 { return 1 }, delayed, sampled))
	if summaries(l.Causes) != "leader election" || l.Causes[0].To.Unix() != 10 {
		t.Errorf("got %+v", l)
	}
}

func TestLongPauseIsOneCause(t *testing.T) {
	before := scene{writes: [4]float32{1: 1.4, 3: 1.6}}
	during := scene{silent: 3, writes: [4]float32{1: 1.4}}
	after := scene{paused: [4]int64{3: 40_000}, writes: [4]float32{1: 1.4}}
	exact := func() float32 { return 1 }
	l := Explain(membersOf(exact, before, during, during, during, after))
	if summaries(l.Causes) != "pause of m3" || l.Causes[0].Delay != 40 {
		t.Errorf("got %+v", l)
	}
	l = Explain(membersOf(exact, during, after))
	if len(l.Missing) > 0 {
		t.Errorf("the pause counts as a restart: %+v", l.Missing)
	}
}

func TestLatencyReportsTheHistoryThatARestartHasLost(t *testing.T) {
	before := scene{silent: 1, sync: [4]float32{1: 40}, writes: [4]float32{2: 60}, down: 3}
	after := scene{writes: [4]float32{2: 1.6}, down: 3}
	l := Explain(membersOf(func() float32 { return 1 }, before, after))
	if len(l.Missing) != 1 || l.Missing[0].Member != "m1" || l.Missing[0].Before.Unix() != 10 ||
		l.Timeline[0].Writes.Unknown < 50 {
		t.Errorf("got %+v", l)
	}
}

func TestMissingSamplesDoNotBlameTheRemainingMember(t *testing.T) {
	all := scene{delay: [4]float32{0, 20, 20, 20}, writes: [4]float32{1: 42}}
	members := membersOf(func() float32 { return 1 }, all)
	members[1].stages, members[2].stages = nil, nil
	l := Explain(members)
	if summaries(l.Causes) != "all measured links are slow" || l.Writes.Network < 40 {
		t.Errorf("got %+v", l)
	}
}

func TestRequestsMeetASlowLinkBeforeThePings(t *testing.T) {
	onset := scene{count: 2, sync: [4]float32{1: 1}, writes: [4]float32{1: 602}}
	measured := scene{delay: [4]float32{0, 300, 300, 300}, writes: [4]float32{1: 602}}
	l := Explain(membersOf(func() float32 { return 1 }, onset, measured))
	if w := l.Timeline[0].Writes; w.Queueing > 2 {
		t.Errorf("got %+v", w)
	}
}

func TestLinkThatIsSlowForAPartOfAnInterval(t *testing.T) {
	// The links take 600 ms for a fifth of the interval, in which all writes are sent.
	diluted := scene{delay: [4]float32{0, 60, 60, 60}, count: 3, writes: [4]float32{1: 602}}
	members := membersOf(func() float32 { return 1 }, diluted)
	for _, m := range members {
		for i := range m.stages[0].Links {
			m.stages[0].Links[i].Peak = 600
		}
	}
	l := Explain(members)
	if len(l.Causes) != 1 || l.Causes[0].took != 600 || l.Writes.Queueing > 2 {
		t.Errorf("got %+v", l)
	}
}

func TestCausesHideTheClientsOfOtherUsers(t *testing.T) {
	for user, want := range map[string]string{
		"batch": "large range reads by user batch at 10.0.0.9 (grpc)",
		"alice": "large range reads by another user's client",
	} {
		cause := Cause{Culprit: Culprit{Kind: HeavyLists, Client: batchJob}}
		top := Top{Latency: &Latency{Causes: []Cause{cause}}}
		top.Restrict(nil, auth.Identity{User: user})
		if got := summaries(top.Latency.Causes); got != want {
			t.Errorf("%s sees %q, want %q", user, got, want)
		}
	}
}

func TestAdviceCountsTheSilentMembers(t *testing.T) {
	var l Latency
	l.advise(0, 3, false)
	if l.Advice != "" {
		t.Errorf("an idle cluster has the advice %q", l.Advice)
	}
	l.advise(1, 3, false)
	if !strings.HasPrefix(l.Advice, "1 of 3 members did not respond") {
		t.Errorf("the advice is %q", l.Advice)
	}
}

func TestCauseQuotesMemberNames(t *testing.T) {
	for _, kind := range []CauseKind{SlowDisk, SlowLink, SlowApply, PausedMember} {
		c := Cause{Culprit: Culprit{Kind: kind, Member: "a\x1b[2J", Peer: "b\n"}}
		c.describe(false)
		if strings.ContainsAny(c.Message+c.Remedy, "\x1b\n") {
			t.Errorf("%s has a control character: %q, %q", kind, c.Message, c.Remedy)
		}
	}
}
