package availability

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// A stall is measured by counting periodic progress checks rather than elapsed time, so that a
// pause of the whole process is not mistaken for a stall.
const (
	// stallChecks is the number of checks in one stall timeout. A member that has applied nothing
	// for that long is stalled.
	stallChecks = 4
	// giveUpChecks is the number of checks after which a stalled or leaderless follower marks
	// itself unavailable to clients.
	giveUpChecks = 2 * stallChecks
)

// Replica is the part of a replica.Member that a Monitor uses.
type Replica interface {
	Applied() group.Index
	Leadership() core.Status
}

// Config has the settings and the operations of the member that a Monitor uses. Only Run calls the
// operations.
type Config struct {
	// StallTimeout is how long a member may apply nothing before it counts as stalled.
	StallTimeout time.Duration
	// ApplySteps changes with each command, also within a batch of entries.
	ApplySteps func() uint64
}

// Monitor tracks whether clients are better served by another member. It is safe for concurrent
// use.
type Monitor struct {
	ctx     context.Context
	cfg     Config
	stalled atomic.Bool
	period  atomic.Pointer[availablePeriod]
}

// NewMonitor returns the monitor of a member that is available, and runs until ctx is done.
func NewMonitor(ctx context.Context, cfg Config) *Monitor {
	m := &Monitor{ctx: ctx, cfg: cfg}
	m.set(true)
	return m
}

// Stalled reports whether the member has stopped applying committed entries.
func (m *Monitor) Stalled() bool { return m.stalled.Load() }

// Period returns a context that is canceled once the member is unavailable.
func (m *Monitor) Period() context.Context { return m.period.Load().ctx }

// availablePeriod holds a context that is canceled when the member becomes unavailable.
type availablePeriod struct {
	ctx context.Context
	end context.CancelFunc
}

// set begins or ends a period of availability. The first call must begin one. Calls must not be
// concurrent.
func (m *Monitor) set(available bool) {
	switch p := m.period.Load(); {
	case !available:
		p.end()
	case p == nil || p.ctx.Err() != nil:
		p = new(availablePeriod)
		p.ctx, p.end = context.WithCancel(context.Background())
		m.period.Store(p)
	}
}

// Run detects a member that has no leader or does not apply committed entries, whether
// Apply itself hangs or a read or snapshot keeps it from running. A leader stays available
// until its replica has transferred leadership; see replica.Config.StallTicks.
func (m *Monitor) Run(r Replica) {
	ticker := time.NewTicker(m.cfg.StallTimeout / stallChecks)
	defer ticker.Stop()
	var (
		applied             group.Index
		steps               uint64
		stalled, leaderless int // consecutive checks
		hadLeader           bool
	)
	for {
		select {
		case <-ticker.C:
		case <-m.ctx.Done():
			return
		}
		now := r.Leadership()
		lastApplied, lastSteps := applied, steps
		applied, steps = r.Applied(), m.cfg.ApplySteps()
		if stalled++; applied >= now.Committed || applied != lastApplied || steps != lastSteps {
			stalled = 0
		}
		// Applications use learners as read replicas, whose stale reads must outlast a partition.
		hadLeader = hadLeader || now.Leader != 0
		if leaderless++; now.Leader != 0 || hadLeader && now.Role == replica.Learner {
			leaderless = 0
		}
		m.stalled.Store(stalled >= stallChecks)
		serves := stalled < giveUpChecks && leaderless < giveUpChecks
		m.set(serves || now.Role == replica.Leader)
	}
}
