package sim

import (
	"errors"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/simdisk"
	"github.com/kvorum/kvorum/lab/sim/statemachine"
	"github.com/kvorum/kvorum/replica/core"
)

// close releases files and memory. It cannot affect the next incarnation, whose disk image was
// already taken.
func (m *member) close() {
	m.disk.SetHook(nil)
	m.endBackup()
	if m.log != nil {
		_ = m.log.Close()
	}
	if m.state != nil {
		_ = m.state.Close()
	}
	m.log, m.state, m.hub, m.driver, m.loop, m.writer, m.applier = nil, nil, nil, nil, nil, nil, nil
}

// halt ends the current incarnation. Its tasks never run, and pending requests are abandoned.
func (m *member) halt() {
	m.up = false
	m.incarnation++
	m.requests.abandon(m)
	m.reads.abandon(m)
	m.changes.abandon(m)
	m.deferred, m.alarm = nil, time.Time{}
	m.loopDue, m.writerDue, m.applierDue, m.paused = false, false, false, false
	m.snapshotStaged = false
	m.endReceiving(false)
	m.close()
	m.w.detector.exited(m)
}

// crash simulates a power loss or a killed process.
func (m *member) crash(loss simdisk.Loss) {
	m.noteCrash()
	next := m.disk.Crash(m.w.rng, loss)
	m.halt()
	m.crashed(next)
}

func (m *member) noteCrash() {
	w := m.w
	w.counts[Crashes]++
	if m.role == core.Leader {
		w.counts[CrashesOfLeader]++
	}
	if slices.ContainsFunc(m.requests.waiting, func(r *request) bool {
		return r.proposal.Taken()
	}) {
		w.counts[CrashesWithBatch]++
	}
	w.trace.note("crash", uint64(m.id), uint64(w.now), 0)
	w.log.Debug("crash", "member", m.id)
}

// crashed installs the disk image that a crash left behind.
func (m *member) crashed(next *simdisk.FS) {
	next.SetHook(nil)
	next.SetLimit(0)
	m.disk, m.captured = next, nil
}

// crashIfCaptured performs a crash that was triggered during a task.
func (m *member) crashIfCaptured() {
	if m.captured == nil || !m.up {
		return
	}
	m.noteCrash()
	m.w.counts[CrashesInTask]++
	next := m.captured
	m.halt()
	m.crashed(next)
	m.restartLater()
}

// arm makes the member crash after n more changes to the disk.
func (m *member) arm(n int, loss simdisk.Loss) {
	m.disk.SetHook(func(op simdisk.Op) error {
		if !op.Kind.Changes() || statemachine.InBackground(op) || m.captured != nil {
			return nil
		}
		if n--; n < 0 {
			m.captured = m.disk.Crash(m.w.rng, loss)
		}
		return nil
	})
}

// maybeArm is called before an infrequent disk operation. If mid-task crashes are enabled, it arms
// a crash within the next few disk changes, with probability 1/oneIn.
func (m *member) maybeArm(oneIn int) {
	w := m.w
	if !m.up || w.healing || m.mayFail || m.captured != nil ||
		!slices.Contains(w.profile.faults, faultCrashInTask) || w.rng.IntN(oneIn) != 0 {
		return
	}
	m.arm(w.rng.IntN(5), simdisk.DrawLoss(w.rng))
}

// disarm removes armed crashes and disk faults.
func (m *member) disarm() {
	m.disk.SetHook(nil)
	m.disk.SetLimit(0)
}

// stopCleanly shuts the member down gracefully, which seals the log and flushes the state machine,
// and schedules a restart.
func (m *member) stopCleanly() {
	w := m.w
	w.counts[CleanRestarts]++
	w.trace.note("stop", uint64(m.id), uint64(w.now), 0)
	w.log.Debug("stop", "member", m.id)
	content, err := logContent(m.log)
	if err = errors.Join(err, m.state.Flush(), m.log.Close()); err != nil && !m.mayFail {
		w.fail("member %s failed to stop cleanly: %w", m.id, err)
	}
	m.log = nil
	if m.captured != nil { // an armed crash fired during the shutdown
		m.crashIfCaptured()
		return
	}
	m.halt()
	m.crashed(m.disk.Crash(w.rng, simdisk.DrawLoss(w.rng)))
	if err == nil && w.profile.flipsBits {
		m.tryCorruption(content)
	}
	m.restartLater()
}

// restartLater schedules the next start, which may crash in turn.
func (m *member) restartLater() {
	m.after(drawMean(m.w.rng, 1500*time.Millisecond), func() {
		if !m.w.healing && m.w.rng.IntN(4) == 0 {
			m.arm(m.w.rng.IntN(20), simdisk.DrawLoss(m.w.rng))
		}
		m.start()
	})
}

// handleFatal handles an error that stops a member. It is a violation unless an injected fault
// explains it.
func (m *member) handleFatal(err error) {
	if m.captured != nil {
		return // the member is crashing anyway
	}
	if m.lost && isWipedError(err) {
		m.rejectWiped(err)
		return
	}
	if !m.mayFail {
		m.w.fail("member %s stopped unexpectedly: %w", m.id, err)
		return
	}
	m.w.log.Debug("broke", "member", m.id, "error", err)
	m.crash(simdisk.DrawLoss(m.w.rng))
	m.restartLater()
}
