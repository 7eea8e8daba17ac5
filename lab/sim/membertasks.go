package sim

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/raft/driver"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// write runs one step of the log writer. It writes all pending appends and, after the simulated
// disk latency, releases the work that waited for them.
func (m *member) write() {
	m.snapshotStaged = false
	before := m.driver.Position().Index
	some, err := m.writer.Write()
	if err != nil {
		m.handleFatal(err)
		return
	}
	if !some {
		m.writerDue = false
		return
	}
	if pos := m.driver.Position(); pos.Index != before {
		m.w.invariants.installed(m, pos)
		m.w.invariants.applied(m)
	}
	m.after(m.syncTime(), func() {
		m.writerDue = false
		if err := m.writer.Written(); err != nil {
			m.handleFatal(err)
			return
		}
		m.rest()
	})
}

// rest schedules a call to the log writer's Idle method, which marks the Raft log as synced. The
// call is skipped if new appends arrive during the short delay.
func (m *member) rest() {
	m.after(drawTime(m.w.rng, 0, 4*time.Millisecond), func() {
		if m.writerDue || m.captured != nil {
			return
		}
		if err := m.writer.Idle(); err != nil {
			m.handleFatal(err)
		}
	})
}

// syncTime returns a random disk latency.
func (m *member) syncTime() time.Duration {
	p := &m.w.profile
	d := drawTime(m.w.rng, p.syncMin, p.syncMax)
	if m.id == p.congestion.member {
		d += p.congestion.syncTime
	}
	if !m.w.healing && m.w.net.chance(p.stallPercent) {
		m.w.counts[Stalls]++
		d += drawTime(m.w.rng, 0, 3*time.Second)
	}
	return d
}

// apply runs one step of the applier.
func (m *member) apply() {
	if m.isDatabaseStalled() {
		m.after(tickInterval, m.apply)
		return
	}
	var some bool
	err := m.runStep(func() (err error) {
		some, err = m.applier.Apply()
		return err
	})
	if err != nil {
		m.handleFatal(err)
		return
	}
	if !some {
		m.applierDue = false
		return
	}
	m.after(drawTime(m.w.rng, 0, 200*time.Microsecond), func() {
		m.applierDue = false
		m.applier.Applied()
	})
}

// flush periodically requests a flush of the state machine, as an application may.
func (m *member) flush() {
	m.driver.Flush()
	m.after(drawMean(m.w.rng, m.w.profile.flushEvery), m.flush)
}

func (m *member) flushState() {
	m.w.counts[Flushes]++
	again, err := m.driver.FlushState()
	if err != nil {
		m.handleFatal(err)
		return
	}
	m.w.trace.note("flush", uint64(m.id), uint64(m.state.DurableIndex()), 0)
	if again {
		environment{m}.BeginFlush()
	}
}

// memberLog is the Raft log as the driver sees it.
type memberLog struct {
	core.Log
	disk *raftlog.Log
	m    *member
}

var _ driver.Log = memberLog{}

// oldEntriesDelay is how far a member's clock advances for each read for a lagging follower.
const oldEntriesDelay = 5 * time.Millisecond

// Entries implements core.Log. A step takes no simulated time, but the loop paces a lagging
// follower by the duration of its reads.
func (l memberLog) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if m := l.m; m.w.profile.cacheBytes < 0 && m.loop != nil &&
		group.Index(lo) <= m.loop.Position().Index {
		m.readTime += oldEntriesDelay
	}
	return l.Log.Entries(lo, hi, maxSize)
}

// SizeBytes implements driver.Log.
func (l memberLog) SizeBytes() int64 { return l.disk.SizeBytes() }

// Forget implements driver.Log.
func (l memberLog) Forget(i group.Index) { l.disk.Forget(i) }

// TruncateBelow implements driver.Log.
func (l memberLog) TruncateBelow(i group.Index) error {
	l.m.w.counts[LogTruncations]++
	l.m.maybeArm(50)
	return l.disk.TruncateBelow(i)
}

// RemoveFreeSegments implements driver.Log.
func (l memberLog) RemoveFreeSegments() error { return l.disk.RemoveFreeSegments() }
