package sim

import (
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// fault is a type of injected fault.
type fault int

const (
	faultCrash fault = iota
	faultCrashLeader
	faultCrashInTask
	faultCrashAll
	faultCleanRestart
	faultPause
	faultPartition
	faultIsolateLeader
	faultOneWay
	faultTransfer
	faultCampaign
	faultSyncError
	faultDiskFull
	numFaults
	// faultWipe is enabled separately, by drawMembership.
	faultWipe
	// faultLostAppends is enabled separately, by drawCongestion.
	faultLostAppends
	// faultCorrupt is enabled separately, by drawCorruption.
	faultCorrupt
	// faultPauseLeader is enabled separately, by drawLateTasks.
	faultPauseLeader
)

// repairMean is the mean duration of a transient fault.
const repairMean = 2500 * time.Millisecond

// scheduleFault schedules the next fault.
func (w *world) scheduleFault() {
	if len(w.profile.faults) == 0 {
		return
	}
	w.after(drawMean(w.rng, w.profile.faultEvery), func() {
		if w.healing {
			return
		}
		w.injectFault(pick(w.rng, w.profile.faults...))
		w.scheduleFault()
	})
}

func (w *world) injectFault(f fault) {
	m := pick(w.rng, w.active...)
	if f == faultCrashLeader || f == faultIsolateLeader || f == faultTransfer ||
		f == faultLostAppends || f == faultPauseLeader {
		if l := w.leaderNow(); l != nil {
			m = l
		}
	}
	w.trace.note("fault", uint64(m.id), uint64(f), uint64(w.now))
	w.log.Debug("fault", "kind", int(f), "member", m.id)
	if w.profile.quiet {
		w.burst.begin(m)
	}
	switch f {
	case faultPartition, faultIsolateLeader, faultOneWay:
		w.partition(f, m)
		return
	case faultCrashAll:
		w.counts[CrashesOfAll]++
		for _, m := range slices.Clone(w.active) {
			if m.up {
				m.crash(simdisk.DrawLoss(w.rng))
				m.restartLater()
			}
		}
		return
	}
	if f == faultWipe {
		m.wipe()
		return
	}
	if m.up {
		m.injectFault(f)
	}
}

// injectFault injects a single-member fault into m, which must be up.
func (m *member) injectFault(f fault) {
	w := m.w
	switch f {
	case faultCrash, faultCrashLeader:
		m.crash(simdisk.DrawLoss(w.rng))
		m.restartLater()
	case faultCrashInTask:
		m.arm(w.rng.IntN(12), simdisk.DrawLoss(w.rng))
	case faultCleanRestart:
		if !m.paused {
			m.stopCleanly()
		}
	case faultPause, faultPauseLeader:
		if !m.paused {
			m.pause()
			incarnation := m.incarnation
			w.after(drawMean(w.rng, repairMean), func() {
				if m.incarnation == incarnation {
					m.resume()
				}
			})
		}
	case faultTransfer:
		w.counts[Transfers]++
		to := group.MemberID(1 + w.rng.IntN(len(w.members)))
		var request core.Event = core.TransferLeadership{To: to}
		if to == m.id && w.counts[Transfers]%2 == 0 {
			request = core.TransferToAny{}
		}
		m.whenRunning(func() { m.step(request) })
	case faultCampaign:
		m.whenRunning(func() { m.step(core.Campaign{}) })
	case faultLostAppends:
		m.loseAppends()
	case faultCorrupt:
		m.corrupt()
	case faultSyncError:
		m.failSync()
	case faultDiskFull:
		m.fillDisk()
	}
}

// failSync makes the next file sync of the Raft log or the in-memory state machine fail. The real
// store is excluded, because its engine would retry background work forever.
func (m *member) failSync() {
	m.w.counts[SyncErrors]++
	m.mayFail = true
	dir := logDir
	if !m.w.profile.realStore && m.w.rng.IntN(3) == 0 {
		dir = statemachine.Dir
	}
	m.disk.SetHook(simdisk.FailSyncs(dir+"/", 1))
}

// fillDisk limits the disk to a few more bytes until the member restarts.
func (m *member) fillDisk() {
	if m.w.profile.realStore {
		return // the store's engine would retry background work forever
	}
	m.w.counts[DisksFull]++
	m.mayFail = true
	usage, err := m.disk.GetDiskUsage(logDir)
	if err != nil {
		m.w.fail("failed to get the disk usage of member %s: %w", m.id, err)
		return
	}
	m.disk.SetLimit(int64(usage.UsedBytes) + m.w.rng.Int64N(2000))
}

// partition cuts network links for a random time.
func (w *world) partition(f fault, m *member) {
	others := slices.DeleteFunc(slices.Clone(w.active), func(other *member) bool {
		return other == m
	})
	if len(others) == 0 {
		return
	}
	one := pick(w.rng, others...)
	if f == faultOneWay {
		w.counts[OneWayCuts]++
		w.net.cut([]link{{m.id, one.id}}, drawMean(w.rng, repairMean))
		return
	}
	apart := []*member{m} // the side that is partitioned from the others
	switch {
	case f == faultIsolateLeader:
	case len(others) > 1 && w.rng.IntN(4) == 0: // partial partition: the rest can reach both
		w.counts[PairsApart]++
		others = []*member{one}
	default:
		others = slices.DeleteFunc(others, func(other *member) bool {
			joins := other != one && w.rng.IntN(2) == 0
			if joins {
				apart = append(apart, other)
			}
			return joins
		})
	}
	w.counts[Partitions]++
	var links []link
	for _, a := range apart {
		for _, b := range others {
			links = append(links, link{a.id, b.id}, link{b.id, a.id})
		}
	}
	w.net.cut(links, drawMean(w.rng, repairMean))
}

// leaderNow returns the member with the highest term among those in the leader role, or nil.
func (w *world) leaderNow() *member {
	var best *member
	for _, m := range w.active {
		if m.up && m.role == core.Leader &&
			(best == nil || m.driver.Leadership().Term > best.driver.Leadership().Term) {
			best = m
		}
	}
	return best
}
