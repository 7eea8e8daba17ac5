package driver

import (
	"math"

	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Tick advances the logical clock and runs periodic work. The caller must call RunOnce next. An
// error is fatal to the member.
func (l *Loop) Tick() error {
	l.tickHistory()
	l.Journal.Tick()
	l.events = append(l.events, core.Tick{})
	progress := l.core.Progress()
	l.keepFrom.Store(lowestActive(progress))
	l.sends.observe(progress)
	l.trimCache(progress)
	l.floor.tick()
	l.catchUp.tick(l.core.Status().Committed, l.cfg.Now())
	l.tickDisk()
	l.tickIdle()
	l.tickApply()
	l.tickRepair()
	leaderless := l.Leaderless()
	l.proposals.tick(leaderless)
	l.tickOutage(leaderless)
	waitTicks := l.readWaitTicks()
	l.reads.tick(&l.queue, waitTicks, leaderless)
	l.indexReads.tick(&l.indexQueue, waitTicks, leaderless)
	return l.tickRemoval()
}

// trimCache evicts the entries that the state machine, the followers and the archive have all read.
// progress is empty on a member that is not the leader.
func (l *Loop) trimCache(progress []core.Progress) {
	upTo := min(l.applier.Position().Index, lowestMatch(progress))
	if wanted := group.Index(l.unarchived.Load()); wanted != 0 {
		upTo = min(upTo, wanted-1)
	}
	l.cfg.Log.Forget(upTo)
}

// tickOutage times an outage, and enforces Config.OutageTicks on proposals. A known leader does not
// rule out an outage, because a member forgets its leader late.
func (l *Loop) tickOutage(leaderless bool) {
	committed := l.Leadership().Committed
	// A commit shows that a quorum exists. A backlog is the applier's delay, and no outage either.
	hasCommitted := committed != l.outageIndex
	hasBacklog := l.applier.Position().Index < committed
	if hasCommitted || hasBacklog {
		l.outageTicks = 0
		l.outageIndex = committed
		return
	}
	l.outageTicks++
	if l.inOutage() {
		l.proposals.expireLimited(l.cfg.OutageTicks, leaderless)
	}
}

// inOutage reports whether the member has had nothing to apply for more than Config.OutageTicks.
func (l *Loop) inOutage() bool { return l.cfg.OutageTicks > 0 && l.outageTicks > l.cfg.OutageTicks }

// readWaitTicks returns the current limit on the wait of a read, or 0 if there is none.
func (l *Loop) readWaitTicks() int {
	if l.inOutage() {
		return l.cfg.OutageTicks
	}
	return l.cfg.Limits.WaitTicks
}

// tickIdle makes the log writer save the commit index once nothing has been applied for a tick.
// Under load, the index is saved together with entries. Without this save, a restart would not
// replay the last entries that clients have seen until a leader appears; see restart.go.
func (l *Loop) tickIdle() {
	applied := l.applier.Position().Index
	if applied == l.idleIndex && applied != l.savedIndex {
		l.savedIndex = applied
		l.commitSaveDue.Store(true)
		l.Appends.poke()
	}
	l.idleIndex = applied
}

// lowestActive returns the lowest match index among active members, but at least 1, because 0 means
// none in Member.keepFrom. It returns 0 on a member that is not the leader.
func lowestActive(progress []core.Progress) uint64 {
	var lowest uint64
	for _, p := range progress {
		if !p.Active {
			continue
		}
		if lowest == 0 || uint64(p.Match) < lowest {
			lowest = max(1, uint64(p.Match))
		}
	}
	return lowest
}

// lowestMatch returns the index up to which all members have replicated the log, or the highest
// possible index if progress is empty.
func lowestMatch(progress []core.Progress) group.Index {
	lowest := group.Index(math.MaxUint64)
	for _, p := range progress {
		lowest = min(lowest, p.Match)
	}
	return lowest
}
