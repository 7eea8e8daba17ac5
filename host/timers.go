package host

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/internal/raft/leadertask"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
)

// MaxTimerBytes limits the pending timers of a group, which every member keeps in memory. A timer
// counts as 128 bytes plus its name and its command.
const MaxTimerBytes = hoststate.MaxTimerBytes

const (
	// timersInFlight is how many timers the leader proposes at once.
	timersInFlight = 256
	// timerRecheck bounds the wait for a deadline, because the group's time can jump.
	timerRecheck = 250 * time.Millisecond
)

// Schedule sets a timer: once the group's time has reached at, command is passed to Apply exactly
// once, across failovers, restarts and snapshots. It replaces a pending timer with the same name.
// Schedule, Cancel and Publish may only be called from Apply, and have no effect if Apply then
// rejects its command.
//
// Timers fire in the order of their times, and then of their names. A timer is never early, but it
// is late while the group has no quorum. Other commands can therefore come between at and the
// timer; for a strict deadline, they compare Time with it. If Apply rejects a timer's command, the
// leader logs the error, and the timer does not fire again.
//
// Timers are part of the state: a restored backup has them, and a learner that runs a different
// state machine does not see the right ones.
//
// Schedule fails for a name above 1 KiB or a command above 1 MiB, at MaxTimerBytes, and with
// ErrUpgradePending below feature level 4. Apply should return the error, so an in-memory state
// must call Schedule before it changes anything.
func (c CommandInfo) Schedule(name string, at time.Time, command []byte) error {
	return c.effects.Schedule(name, at, command)
}

// Cancel removes the pending timer with the given name, if there is one; see Schedule.
func (c CommandInfo) Cancel(name string) { c.effects.Cancel(name) }

// runTimers proposes the timers that are due while this member is the leader, until ctx is done.
// The timers are part of the state, so a new leader continues where the last one stopped.
func (m *Member) runTimers(ctx context.Context) {
	leadertask.Run(ctx, m.replica, func(ctx context.Context, _ replica.Term) {
		state := m.state.Host()
		for ctx.Err() == nil {
			if err := m.fireTimers(ctx); err != nil && !wait.For(ctx, probe.PollInterval) {
				return
			}
			var due <-chan time.Time
			if at, pending := state.NextTimer(); pending {
				due = time.After(min(at.Sub(m.clock.Now()), timerRecheck))
			}
			select {
			case <-due:
			case <-state.TimerAdded():
			case <-ctx.Done():
			}
		}
	})
}

// fireTimers proposes timers until none is due. Each proposal fires the earliest timer that is due
// when it is applied, so it is harmless to repeat one whose outcome is unknown.
func (m *Member) fireTimers(ctx context.Context) error {
	for {
		due := m.state.Host().DueTimers(m.clock.Now(), timersInFlight)
		if due == 0 {
			return nil
		}
		stamp, err := m.stamp(ctx, nil)
		if err != nil {
			return err
		}
		command, errs := hoststate.AppendTimer(stamp), make([]error, due)
		var proposals sync.WaitGroup
		for i := range errs {
			proposals.Go(func() { errs[i] = m.proposeTimer(ctx, command) })
		}
		proposals.Wait()
		if err := errors.Join(errs...); err != nil {
			return err
		}
	}
}

func (m *Member) proposeTimer(ctx context.Context, command []byte) error {
	reply, err := m.replicate(ctx, command)
	if err == nil && reply.Err != nil {
		m.cfg.Logger.Warn("the state machine rejected the command of a timer", "error", reply.Err)
	}
	return err
}
