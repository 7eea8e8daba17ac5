package sim

import (
	"errors"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/raft/driver"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Package driver implements a member's steps, for both replica.Member and the simulator. This file
// schedules them.

// epoch is the time on a member's clock at the start of a run.
var epoch = time.Unix(1e9, 0)

// time returns the member's wall clock, which the driver uses only for millisecond delays.
func (m *member) time() time.Time { return epoch.Add(m.w.now + m.readTime) }

// tick advances the member's logical clock, which may run fast or slow.
func (m *member) tick() {
	if err := m.loop.Tick(); err != nil {
		m.end(err)
		return
	}
	m.checkNoConflict()
	m.checkLeaderIsRecent()
	m.keeper.tick()
	m.hello()
	m.tickRepair()
	if m.runLoop(); !m.up {
		return
	}
	m.after(tickInterval*100/time.Duration(m.clockPercent), m.tick)
}

// end handles an error with which the loop stops the member.
func (m *member) end(err error) {
	if errors.Is(err, driver.ErrRemoved) {
		m.leave()
		return
	}
	m.handleFatal(err)
}

// runLoop runs one iteration of the event loop.
func (m *member) runLoop() {
	if !m.up || m.captured != nil {
		return
	}
	m.loopDue = false
	alarm, err := m.loop.RunOnce()
	if err != nil {
		m.end(err)
		return
	}
	if alarm.IsZero() || alarm == m.alarm {
		return
	}
	m.alarm = alarm
	m.after(max(alarm.Sub(m.time()), 0), func() {
		if m.alarm == alarm {
			m.alarm = time.Time{}
			if m.w.counts[Alarms]++; m.loop.PacesCatchUp() {
				m.w.counts[CatchUpPauses]++
			}
			m.loop.Alarm()
			m.runLoop()
		}
	})
}

// poll schedules the member's goroutines that have work, after a short random delay, and completes
// finished requests. It is called after every event on m.
func (m *member) poll() {
	if !m.up || m.captured != nil {
		return
	}
	m.served.check(m)
	m.collect()
	wake := func(mailbox <-chan struct{}, due *bool, within time.Duration, run func()) {
		if *due {
			return
		}
		select {
		case <-mailbox:
			*due = true
			m.after(drawTime(m.w.rng, 0, within), run)
		default:
		}
	}
	wake(m.driver.Inbox.Wake(), &m.loopDue, 300*time.Microsecond, m.runLoop)
	wake(m.driver.Appends.Wake(), &m.writerDue, m.writerDelay(), m.write)
	wake(m.driver.Applies.Wake(), &m.applierDue, 2*time.Millisecond, m.apply)
}

// collect completes all requests that have a result.
func (m *member) collect() {
	m.requests.collect(m)
	m.reads.collect(m)
	m.keeper.collect()
	m.changes.collect(m)
	if m.settled != nil && wait.IsClosed(m.settled) {
		m.endReceiving(true)
	}
}

// step passes an event to the Raft core through the loop.
func (m *member) step(e core.Event) {
	m.driver.Do(func(*core.Core) []core.Event { return []core.Event{e} })
}

// progress returns the leader's view of its followers' replication progress.
func (m *member) progress() (out []core.Progress) {
	m.driver.Do(func(c *core.Core) []core.Event {
		out = c.Progress()
		return nil
	})
	m.runLoop()
	return out
}

// observer implements driver.Observer by checking the invariants.
type observer struct{ *member }

// Stepped implements driver.Observer.
func (m observer) Stepped(now core.Status, fx *core.Effects) {
	w := m.w
	w.counts[Steps]++
	w.invariants.stepped(m.member, now)
	for _, a := range fx.Appends {
		m.served.appending(m.member, a.Entries())
		if now.Role == core.Leader {
			w.invariants.checkAppended(m.member, now.Term, a.Entries())
		}
	}
	for _, a := range fx.Applies {
		w.invariants.committed(m.member, a.Entries())
	}
}

// Applied implements driver.Observer.
func (m observer) Applied(out core.Outcome) {
	m.w.counts[BatchesSkipped] += int64(out.Skipped)
	if out.Applied.OutOfOrder != 0 {
		m.w.counts[BatchesOutOfOrder]++
	}
	m.w.invariants.applied(m.member)
}

// environment implements driver.Environment on the simulated network.
type environment struct{ *member }

// Send implements driver.Environment.
func (m environment) Send(to group.MemberID, messages []*raftpb.Message) {
	for _, msg := range messages {
		if msg.GetTo() != uint64(to) {
			m.w.fail("member %s sent member %s a message that is addressed to %x", m.id, to,
				msg.GetTo())
			return
		}
		if msg.GetType() == raftpb.MsgProp {
			m.w.invariants.checkForwarded(m.member, msg)
		}
		if msg.GetType() == core.MsgDurable {
			m.w.invariants.reportsDurable(m.member, msg)
		}
		m.w.net.send(m.id, msg)
	}
}

// SendSnapshot implements driver.Environment.
func (m environment) SendSnapshot(
	to group.MemberID, msg *raftpb.Message, open func() (group.View, error),
) {
	m.after(drawTime(m.w.rng, 0, 20*time.Millisecond), func() { m.sendSnapshot(to, msg, open) })
}

// BeginFlush implements driver.Environment.
func (m environment) BeginFlush() { m.after(drawTime(m.w.rng, 0, time.Second), m.flushState) }

// Yield implements driver.Environment. It does nothing, because scheduling is already random.
func (environment) Yield() {}
