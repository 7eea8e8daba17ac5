package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// detector simulates the transport's reports that a peer is down or up. While faults are injected,
// reports are late, missing and wrong, and the safety invariants must hold regardless. At the end
// of the run, checkFailover tests invariant R34 on a healthy network.
//
// Half of the runs have no detector, like a cluster of an older release. It has its own random
// source, so that those runs are not affected by it.
type detector struct {
	w   *world
	rng *rand.Rand // nil if the run has no detector
	// missPercent is the share of exits that an observer does not notice, as after a power loss.
	missPercent int
}

const (
	// reportDelayMax is the longest time that an observer takes to notice an exit.
	reportDelayMax = 20 * time.Millisecond
	// wrongReportMax is the longest time until a wrong report is corrected.
	wrongReportMax = time.Second
	// failoverMax limits the time from the leader's exit until all survivors follow a new leader,
	// if messages and syncs take at most a millisecond. It is less than a tick.
	failoverMax = reportDelayMax + 20*time.Millisecond
)

// begin decides whether the run has a detector, and schedules its wrong reports.
func (d *detector) begin(w *world) {
	d.w = w
	rng := rand.New(rand.NewPCG(w.seed, 0x646574656374))
	if rng.IntN(2) == 0 {
		return
	}
	d.rng, d.missPercent = rng, pick(rng, 0, 0, 30)
	if mean := pick(rng, 0, time.Second, 5*time.Second); mean != 0 {
		d.scheduleWrongReports(mean)
	}
}

// scheduleWrongReports makes random members suspect a running member, usually the leader.
func (d *detector) scheduleWrongReports(mean time.Duration) {
	w := d.w
	w.after(drawMean(d.rng, mean), func() {
		if w.healing {
			return
		}
		suspect := w.leaderNow()
		if suspect == nil || d.rng.IntN(4) == 0 {
			suspect = pick(d.rng, w.active...)
		}
		for _, m := range w.active {
			if m != suspect && m.up && d.rng.IntN(3) > 0 {
				w.counts[WrongReports]++
				m.whenRunning(func() { m.peerDown(suspect.id) })
				m.after(drawTime(d.rng, 0, wrongReportMax), func() { m.peerUp(suspect.id) })
			}
		}
		d.scheduleWrongReports(mean)
	})
}

// exited reports the exit of a member to the members that can reach its machine.
func (d *detector) exited(gone *member) {
	if d.rng == nil {
		return
	}
	for _, m := range d.w.active {
		if m == gone || !m.up || d.w.net.isCut(gone.id, m.id) || d.rng.IntN(100) < d.missPercent {
			continue
		}
		m.after(drawTime(d.rng, 0, reportDelayMax), func() {
			if m.up && !gone.up {
				m.peerDown(gone.id)
			}
		})
	}
}

// started reports that a member has restarted.
func (d *detector) started(back *member) {
	if d.rng == nil {
		return
	}
	for _, m := range d.w.active {
		if m != back && m.up {
			m.after(drawTime(d.rng, 0, reportDelayMax), func() {
				m.peerDown(back.id)
				m.peerUp(back.id)
			})
		}
	}
}

func (m *member) peerDown(id group.MemberID) {
	if !m.up {
		return
	}
	m.w.trace.note("down", uint64(m.id), uint64(id), uint64(m.w.now))
	m.w.log.Debug("peer down", "member", m.id, "peer", id)
	m.driver.PeerDown(id)
}

func (m *member) peerUp(id group.MemberID) {
	if m.up {
		m.driver.PeerUp(id)
	}
}

// checkFailover tests invariant R34. It kills the leader, so it follows the other checks.
func (d *detector) checkFailover() {
	w := d.w
	if w.err != nil || d.rng == nil {
		return
	}
	p := &w.profile
	p.delayMin, p.delayMax, p.syncMin, p.syncMax = 0, time.Millisecond, 0, time.Millisecond
	d.missPercent = 0
	// Wait for the messages that were held back and for the corrections of wrong reports.
	w.runUntil(w.now + 3*electionTicks*tickInterval)
	if !w.runWhile(w.now+healTime, func() bool { return w.commonLeader(w.current()) == nil }) {
		w.fail("no progress: the members do not agree on a leader: %s", w.positions())
		return
	}
	leader := w.commonLeader(w.current())
	followers := slices.DeleteFunc(w.current(), func(m *member) bool { return m == leader })
	if !w.isQuorum(followers) {
		return
	}
	d.checkMinorityReports(leader, followers)
	d.checkSharedProxy(leader, followers)
	d.checkLeaderExit(leader, followers)
}

// checkMinorityReports checks that the leader stays if the largest possible minority suspects it.
func (d *detector) checkMinorityReports(leader *member, followers []*member) {
	minority := slices.Clone(followers)
	for d.w.isQuorum(minority) {
		at := d.rng.IntN(len(minority))
		minority = slices.Delete(minority, at, at+1)
	}
	term := leader.driver.Leadership().Term
	for _, m := range minority {
		m.whenRunning(func() { m.peerDown(leader.id); m.peerUp(leader.id) })
	}
	d.wantSameTerm(term, "a minority suspected the leader")
}

// checkSharedProxy checks that the leader stays if all members lose all their connections, and the
// followers reconnect to each other first.
func (d *detector) checkSharedProxy(leader *member, followers []*member) {
	w := d.w
	term := leader.driver.Leadership().Term
	disconnect := func(peers []*member) {
		for _, m := range followers {
			for _, peer := range peers {
				if peer != m {
					w.net.cuts[link{m.id, peer.id}], w.net.cuts[link{peer.id, m.id}] = 1, 1
					m.whenRunning(func() { m.peerDown(peer.id) })
				}
			}
		}
	}
	reconnect := func(after time.Duration, peers []*member) {
		w.runUntil(w.now + after)
		for _, m := range followers {
			for _, peer := range peers {
				w.net.cuts[link{m.id, peer.id}], w.net.cuts[link{peer.id, m.id}] = 0, 0
				m.whenRunning(func() { m.peerUp(peer.id) })
			}
		}
	}
	disconnect([]*member{leader})
	disconnect(followers)
	reconnect(reportDelayMax, followers)
	reconnect(2*tickInterval, []*member{leader})
	d.wantSameTerm(term, "a proxy that all members share restarted")
}

func (d *detector) wantSameTerm(term group.Term, cause string) {
	w := d.w
	w.runUntil(w.now + 3*tickInterval)
	if l := w.commonLeader(w.current()); l == nil || l.driver.Leadership().Term != term {
		w.fail("needless election: the leader of term %d was deposed after %s", term, cause)
	}
}

// checkLeaderExit kills the leader during a write that one follower misses. The survivors must
// elect a leader in the next term within failoverMax.
func (d *detector) checkLeaderExit(leader *member, followers []*member) {
	w := d.w
	if w.err != nil {
		return
	}
	term := leader.driver.Leadership().Term
	w.net.cuts[link{leader.id, pick(d.rng, followers...).id}] = 1
	(&client{w: w, seen: map[string]history.KV{}, only: leader}).call(opPut,
		func(history.Operation) {})
	w.runUntil(w.now + drawTime(d.rng, 0, 5*time.Millisecond))
	clear(w.net.cuts)
	w.net.lose() // the transport delivers no message after it has reported the exit
	leader.crash(simdisk.DrawLoss(d.rng))
	w.counts[FailoversTimed]++
	if !w.runWhile(w.now+failoverMax, func() bool { return w.commonLeader(followers) == nil }) {
		w.fail("slow failover: no new leader %v after the exit of leader %s", failoverMax,
			leader.id)
		return
	}
	if now := followers[0].driver.Leadership().Term; now != term+1 {
		w.fail("split vote: the failover from term %d ended in term %d", term, now)
	}
}

// commonLeader returns the running leader that all the members follow, or nil.
func (w *world) commonLeader(members []*member) *member {
	leader := w.leaderNow()
	if leader == nil || slices.ContainsFunc(members, func(m *member) bool {
		return m.leader() != leader.id
	}) {
		return nil
	}
	return leader
}

// isQuorum reports whether the members form a quorum of the latest configuration.
func (w *world) isQuorum(members []*member) bool {
	var ids []group.MemberID
	for _, m := range members {
		ids = append(ids, m.id)
	}
	return w.invariants.configs.now().IsQuorum(ids...)
}

// checkLeaderIsRecent fails the run if a learner reports a leader that has long been silent.
func (m *member) checkLeaderIsRecent() {
	if m.staleTicks++; m.role != core.Learner || m.leader() == 0 || m.receiving ||
		m.ticks-m.heard < electionTicks {
		m.staleTicks = 0
	}
	if m.staleTicks > 3*electionTicks {
		m.w.fail("learner %s still reports the silent leader %s", m.id, m.leader())
	}
}
