package sim

import (
	"math/rand/v2"
	"time"

	"github.com/kvorum/kvorum/internal/hammer/history"
	"github.com/kvorum/kvorum/replica/group"
)

// This file has the pauses of a whole process, and the delays of single goroutines.

// drawLateTasks makes goroutines run late in one run in three. Those runs also pause the leader.
func drawLateTasks(rng *rand.Rand, p *profile) {
	if rng.IntN(3) != 0 || p.congestion.member != 0 {
		return
	}
	p.lateTasks = true
	p.faults = append(p.faults, faultPauseLeader, faultPauseLeader, faultPauseLeader)
}

// deferredTask is a task that became due while its member was paused.
type deferredTask struct {
	peer group.MemberID // whose message the task receives, or 0
	run  func()
}

// whenRunning runs a task now or, if the member is paused, when it resumes.
func (m *member) whenRunning(run func()) { m.whenReceiving(0, run) }

// whenReceiving is like whenRunning, for a task that receives a message from a peer.
func (m *member) whenReceiving(peer group.MemberID, run func()) {
	if m.paused {
		m.deferred = append(m.deferred, deferredTask{peer, run})
		return
	}
	run()
	m.crashIfCaptured()
	m.poll()
}

func (m *member) pause() {
	m.w.counts[Pauses]++
	m.w.trace.note("pause", uint64(m.id), uint64(m.w.now), 0)
	m.paused = true
}

func (m *member) resume() {
	if !m.paused {
		return
	}
	m.w.trace.note("resume", uint64(m.id), uint64(m.w.now), 0)
	m.paused = false
	held := m.deferred
	m.deferred = nil
	// Each connection has its own goroutine. A deposed leader may therefore act on the old messages
	// of one peer before it reads those of its successor.
	delays := map[group.MemberID]time.Duration{}
	for _, task := range held {
		switch {
		case !m.up:
			return
		case task.peer == 0 || !m.w.profile.lateTasks:
			m.whenRunning(task.run)
		default:
			if delays[task.peer] == 0 {
				delays[task.peer] = drawTime(m.w.rng, time.Microsecond, 10*time.Millisecond)
			}
			m.after(delays[task.peer], task.run)
		}
	}
}

// readWhenResumed makes a linearizable read wait in the socket of a paused member.
func (m *member) readWhenResumed(r *request) {
	begun := false
	m.whenRunning(func() {
		if !r.finished {
			begun = true
			m.reads.add(m, r, readTimeout)
		}
	})
	m.w.after(readTimeout, func() {
		if !begun {
			r.finish(m.w, history.Refused)
		}
	})
}

// writerDelay returns the limit for the time between the wake-up of the log writer and its write.
func (m *member) writerDelay() time.Duration {
	if m.w.profile.lateTasks && m.snapshotStaged && !m.w.healing {
		// A snapshot is installed only after a sync of the log, which may stall. The rest of the
		// member keeps running.
		return 3 * time.Second
	}
	return 100 * time.Microsecond
}
