package driver

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// This file moves leadership away from a member whose log or state machine has stalled, and keeps
// it from moving to one. Heartbeats would otherwise keep such a leader in place, blocking its
// clients and all leader-only tasks. backlog.go has the measurements.

// tickDisk transfers leadership if the leader's log writes have stalled for an election timeout.
func (l *Loop) tickDisk() {
	if l.pendingAppends == 0 { // an idle disk is not stalled
		l.stalledTicks = 0
		return
	}
	l.stalledTicks++ // acceptEvent resets the count after each write
	// A transfer that fails is repeated after another timeout.
	timeoutElapsed := l.stalledTicks%l.cfg.ElectionTicks == 0
	if !timeoutElapsed {
		return
	}
	to := l.core.Successor()
	if to == 0 {
		return
	}
	best := l.bestFollower()
	if l.lagsBehind(to, best) {
		to = best.id
	}
	l.cfg.Logger.Warn("Raft log disk stalled; transferring leadership", "to", to.String())
	l.events = append(l.events, core.TransferLeadership{To: to})
}

// tickApply measures the backlog. It transfers leadership if the leader trails a follower by
// StallTicks, whether the leader applies slowly or not at all.
func (l *Loop) tickApply() {
	own := &l.backlog
	own.tick(l.core.Status().Committed, l.applier.Position().Index)
	l.peers.expire(own.ticks - l.cfg.ElectionTicks)
	if l.cfg.StallTicks <= 0 {
		return
	}
	l.publishStall()

	// A leader whose log has stalled too cannot vote for its successor. tickDisk considers that.
	logWorks := l.stalledTicks < l.cfg.ElectionTicks
	overdue := own.age() >= l.cfg.StallTicks
	if !overdue || !logWorks || own.ticks < l.nextHandover {
		return
	}
	if to := l.fasterFollower(); to != 0 {
		// Writes wait during a transfer, so one that fails is not repeated at once.
		l.nextHandover = own.ticks + l.cfg.StallTicks
		l.cfg.Logger.Warn("state machine stalled; transferring leadership", "to", to.String(),
			"applied-index", own.applied)
		l.events = append(l.events, core.TransferLeadership{To: to})
	}
}

// fasterFollower returns a voter that applies clearly better than this leader, or 0. The other
// voters need not be a quorum, because this member still appends and votes.
func (l *Loop) fasterFollower() group.MemberID {
	own := &l.backlog
	if best := l.bestFollower(); best != nil && best.outpaces(own, l.cfg.StallTicks) {
		return best.id
	}
	return 0
}

// caughtUpFollowers returns the voters whose logs allow them to take over from this leader now.
func (m *Member) caughtUpFollowers() (ids []group.MemberID) {
	progress := m.core.Progress()
	for _, p := range progress {
		if p.Member != m.cfg.ID && !p.Learner && core.CaughtUp(progress, m.cfg.ID, p.Member) {
			ids = append(ids, p.Member)
		}
	}
	return ids
}

// bestFollower returns the report with the lowest age among caughtUpFollowers, or nil.
func (m *Member) bestFollower() (best *peerBacklog) {
	for _, id := range m.caughtUpFollowers() {
		report := m.peers.find(id)
		if report == nil {
			continue
		}
		if best == nil || report.age < best.age {
			best = report
		}
	}
	return best
}

// minLagMarginTicks keeps two equal members from trailing each other. Their ticks are not
// synchronized, so the ages of the same backlog can differ by one.
const minLagMarginTicks = 2

// lagMargin is the margin of trails for the choice of a successor. Half an election timeout is far
// below StallTicks, because a better choice costs no additional election.
func (m *Member) lagMargin() int { return max(m.cfg.ElectionTicks/2, minLagMarginTicks) }

// lagsBehind reports whether a follower is known to be a worse successor than best, which may be
// nil.
func (m *Member) lagsBehind(id group.MemberID, best *peerBacklog) bool {
	p := m.peers.find(id)
	return p != nil && best != nil && trails(p.age, best.age, m.lagMargin())
}

// TransferToBest returns the event that transfers leadership to a voter that can apply. It must be
// called in a function that was passed to Do.
func (m *Member) TransferToBest() core.Event {
	best := m.bestFollower()
	anyLags := slices.ContainsFunc(m.core.Progress(), func(p core.Progress) bool {
		return !p.Learner && m.lagsBehind(p.Member, best)
	})
	if anyLags { // implies that best is not nil
		return core.TransferLeadership{To: best.id}
	}
	// Among equals, the first to respond is the best, because another may just have stopped.
	return core.TransferToAny{}
}

// Progress is core.Core.Progress with the field Lagging. It must be called in a function that was
// passed to Do.
func (m *Member) Progress() []core.Progress {
	all := m.core.Progress()
	for i := range all {
		if p := m.peers.find(all[i].Member); p != nil {
			all[i].Lagging = trails(p.age, m.backlog.age(), m.lagMargin())
		}
	}
	return all
}

// applyStall is the part of the measurements that other goroutines read. Its times are values of
// Member.uptime, or 0.
type applyStall struct {
	// since is when a tick first found the state machine without progress, if it has stalled.
	since atomic.Int64
	// inlineSince is the start of the inline apply in progress. The loop cannot tick during
	// one, so no tick would notice that it hangs.
	inlineSince atomic.Int64
}

// publishStall updates applyStall.since. A member that is slow but makes progress, such as one that
// catches up, has not stalled. Neither has one that is replacing its state.
func (l *Loop) publishStall() {
	own := &l.backlog
	replacing := l.settle != nil || l.coreSuspended || l.repairState.active.Load()
	if own.stuckTicks == 0 || replacing {
		l.stuckSince = 0
	} else if l.stuckSince == 0 {
		l.stuckSince = l.uptime()
		l.stuckSinceTick = own.ticks
	}
	overdue := l.stuckSince != 0 && own.ticks-l.stuckSinceTick >= l.cfg.StallTicks
	// A command that takes long on all members is no stall, so some peer must have done better.
	outpaces := func(p peerBacklog) bool { return p.outpaces(own, l.cfg.StallTicks) }
	if overdue && slices.ContainsFunc(l.peers, outpaces) {
		l.stall.since.Store(l.stuckSince)
	} else {
		l.stall.since.Store(0)
	}
}

// ApplyStall implements replica.Member.ApplyStall. tick is the interval of the member's clock.
func (m *Member) ApplyStall(tick time.Duration) time.Duration {
	// A repair makes the loop wait for the state machine.
	if m.cfg.StallTicks <= 0 || m.repairState.active.Load() {
		return 0
	}
	if since := m.stall.since.Load(); since != 0 {
		return time.Duration(m.uptime() - since)
	}
	// The loop applies only cheap entries, so no comparison with a peer is needed.
	if since := m.stall.inlineSince.Load(); since != 0 {
		took := time.Duration(m.uptime() - since)
		if took >= time.Duration(m.cfg.StallTicks)*tick {
			return took
		}
	}
	return 0
}

// uptime returns a monotonic time in nanoseconds, which is never 0.
func (m *Member) uptime() int64 { return int64(m.cfg.Now().Sub(m.startedAt)) + 1 }
