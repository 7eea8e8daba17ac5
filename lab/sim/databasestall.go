package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/replica/core"
)

// This file stalls the database of a member, whose Raft log keeps working. It has its own random
// source, so that the runs without such stalls are not affected.

const (
	// stallTicks is the server's replica.Config.StallTicks at the default timeouts.
	stallTicks = 5 * electionTicks
	// stallRecoveryMax limits the time from the stall of a leader's database until another member
	// leads and serves.
	stallRecoveryMax = 10 * time.Second
	// sharedStall is how long a command takes that is slow on all members. The leader takes half as
	// long again.
	sharedStall = 12 * time.Second
)

// databaseStalls injects the stalls of one run.
type databaseStalls struct {
	*world
	rng   *rand.Rand
	drill bool // the run ends with runDrill
}

// beginDatabaseStalls gives one run in eight random stalls, and one in four the drill.
func (w *world) beginDatabaseStalls() *databaseStalls {
	s := &databaseStalls{world: w, rng: rand.New(rand.NewPCG(w.seed, 0x7374616c6c))}
	if !w.profile.stallsDatabases {
		return s
	}
	s.drill = s.rng.IntN(4) == 0
	// A congested run has deadlines that assume no other fault.
	if s.rng.IntN(8) == 0 && w.profile.congestion.member == 0 {
		s.schedule()
	}
	return s
}

// schedule stalls a random member, usually the leader, after a random delay, and repeats.
func (s *databaseStalls) schedule() {
	s.after(drawMean(s.rng, 6*time.Second), func() {
		if s.healing || len(s.active) == 0 {
			return
		}
		m := s.leaderNow()
		if m == nil || s.rng.IntN(3) == 0 {
			m = pick(s.rng, s.active...)
		}
		m.stallDatabase(min(drawTime(s.rng, 0, 12*time.Second), faultTime-s.now))
		s.schedule()
	})
}

// stallDatabase keeps the member from applying entries, also if it restarts.
func (m *member) stallDatabase(d time.Duration) {
	m.w.counts[DatabaseStalls]++
	m.w.trace.note("database stall", uint64(m.id), uint64(m.w.now), uint64(d))
	m.w.log.Debug("database stall", "member", m.id, "duration", d)
	m.stalledUntil = m.w.now + d
}

func (m *member) isDatabaseStalled() bool { return m.w.now < m.stalledUntil }

// reportsStall reports whether the member's status would name its database as the cause.
func (m *member) reportsStall() bool { return m.driver.ApplyStall(tickInterval) > 0 }

// runDrill tests the handover on a healthy network. It follows all other checks.
func (s *databaseStalls) runDrill() {
	if s.err != nil || !s.drill || len(s.voters()) < 2 {
		return
	}
	s.counts[StallDrills]++
	p := &s.profile
	p.delayMin, p.delayMax, p.syncMin, p.syncMax = 0, time.Millisecond, 0, time.Millisecond
	startAll(s.current())
	for _, step := range []func(leader *member){s.stallAll, s.stallLeader} {
		// Members that have just started catch up first.
		s.runUntil(s.now + 3*electionTicks*tickInterval)
		s.mustServe(s.current(), s.now+healTime)
		if s.err == nil {
			step(s.leaderNow())
		}
	}
}

// stallAll checks that a command that is slow everywhere has no consequence.
func (s *databaseStalls) stallAll(leader *member) {
	term := leader.driver.Leadership().Term
	for _, m := range s.current() {
		m.clockPercent = 100
		m.stallDatabase(sharedStall)
	}
	leader.stallDatabase(sharedStall * 3 / 2)
	s.write(leader)
	s.runWhile(leader.stalledUntil+time.Second, func() bool {
		if i := slices.IndexFunc(s.current(), (*member).reportsStall); i >= 0 {
			s.fail("member %s reports a stall, although no peer did better", s.current()[i].id)
		}
		return true
	})
	if now := leader.driver.Leadership().Term; now != term {
		s.fail("needless election: the leader of term %d was deposed by a slow command", term)
	}
}

// stallLeader checks that leadership leaves a stalled member, and does not return to it.
func (s *databaseStalls) stallLeader(stalled *member) {
	end := s.now + stallRecoveryMax
	stalled.stallDatabase(time.Hour)
	s.write(stalled)
	if !s.awaitOtherLeader(stalled, end) {
		s.fail("no progress: member %s still leads %v after its database stalled", stalled.id,
			stallRecoveryMax)
		return
	}
	s.mustServe(slices.DeleteFunc(s.current(), func(m *member) bool { return m == stalled }), end)
	s.runWhile(end, func() bool { return !stalled.reportsStall() })
	for _, m := range s.current() {
		if s.err == nil && m.reportsStall() != (m == stalled) {
			s.fail("the database of member %s has stalled, but member %s reports a stall: %t",
				stalled.id, m.id, m.reportsStall())
		}
	}
	if s.err != nil || len(s.voters()) < 3 {
		return
	}

	// A graceful shutdown transfers leadership. The stalled member has the whole log.
	s.runUntil(s.now + electionTicks*tickInterval)
	leader := s.leaderNow()
	leader.whenRunning(func() {
		leader.driver.Do(func(*core.Core) []core.Event {
			return []core.Event{leader.driver.TransferToBest()}
		})
	})
	if !s.awaitOtherLeader(leader, s.now+time.Second) || s.leaderNow() == stalled {
		s.fail("leader %s did not transfer leadership to a member that can apply", leader.id)
	}
}

func (s *databaseStalls) awaitOtherLeader(old *member, end time.Duration) bool {
	return s.runWhile(end, func() bool {
		leader := s.commonLeader(s.current())
		return leader == nil || leader == old
	})
}

// write starts a write, without waiting for it. It is retried, because an entry must be committed
// for a stall to show, and the member may reject a write before it proposes it.
func (s *databaseStalls) write(m *member) {
	c := &client{w: s.world, seen: map[string]history.KV{}, only: m, retry: true}
	c.call(opPut, func(history.Operation) {})
}

// mustServe checks that each member serves a write and a read before end.
func (s *databaseStalls) mustServe(members []*member, end time.Duration) {
	for _, m := range members {
		probe := &client{w: s.world, seen: map[string]history.KV{}, only: m, retry: true}
		for _, what := range []opKind{opPut, opRange} {
			done := false
			probe.call(what, func(history.Operation) { done = true })
			if !s.runWhile(end, func() bool { return !done }) {
				s.fail("no progress: member %s, whose database works, did not serve in time", m.id)
				return
			}
		}
	}
}

func (s *databaseStalls) voters() []*member {
	config := s.invariants.configs.now()
	return slices.DeleteFunc(s.current(), func(m *member) bool { return !config.IsVoter(m.id) })
}
