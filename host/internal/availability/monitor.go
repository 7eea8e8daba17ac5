package availability

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// A stall is measured by counting periodic progress checks rather than elapsed time, so that a
// pause of the whole process is not mistaken for a stall.
const (
	// stallChecks is the number of checks in one stall timeout. A member that has applied nothing
	// for that long reports it in applyHealth.
	stallChecks = 4
	// giveUpChecks is the number of checks after which a stalled leader transfers leadership, and a
	// stalled or leaderless follower marks itself unavailable to clients. It exceeds stallChecks so
	// that, if one command blocks all members, each has reported its stall by then.
	giveUpChecks = 2 * stallChecks
)

// applyHealth is the health service name that is NOT_SERVING while a member's Apply is stalled.
const applyHealth = "kvorum.host.v1.Apply"

// Replica is the part of a replica.Member that a Monitor uses.
type Replica interface {
	Applied() group.Index
	Leadership() core.Status
	Progress(context.Context) ([]core.Progress, error)
	TransferLeadership(context.Context, group.MemberID) error
}

// Config has the settings and the operations of the member that a Monitor uses. Only Run calls the
// operations.
type Config struct {
	Self group.MemberID
	// StallTimeout is how long a member may apply nothing before it counts as stalled.
	StallTimeout time.Duration
	// ApplySteps changes with each command, also within a batch of entries.
	ApplySteps func() uint64
	Members    func() *hoststate.MemberTable
	IsLeader   func() bool
	Health     *health.Server
	Client     *probe.Client
	Logger     *slog.Logger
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
// Apply itself hangs or a read or snapshot keeps it from running. Heartbeats would keep such a
// leader in place, so it transfers leadership.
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
		m.reportStall(stalled >= stallChecks)
		stuck, leads := stalled >= giveUpChecks, now.Role == replica.Leader
		m.set(leads || !stuck && leaderless < giveUpChecks)
		if stuck && leads {
			m.leaveLeadership(r)
		}
	}
}

func (m *Monitor) reportStall(stalled bool) {
	if m.stalled.Swap(stalled) == stalled {
		return
	}
	status := healthpb.HealthCheckResponse_SERVING
	if stalled {
		status = healthpb.HealthCheckResponse_NOT_SERVING
	}
	m.cfg.Health.SetServingStatus(applyHealth, status)
}

// leaveLeadership transfers leadership to the most up-to-date voter that is not stalled itself. If
// a command is slow on all members, leadership therefore stays where it is.
func (m *Monitor) leaveLeadership(r Replica) {
	progress, _ := r.Progress(m.ctx) // nil if the member has stopped
	slices.SortStableFunc(progress, func(a, b core.Progress) int {
		return cmp.Compare(b.Match, a.Match)
	})
	for _, p := range progress {
		if p.Member == m.cfg.Self || p.Learner || !p.Active {
			continue
		}
		// This member may not have applied the entry that added the voter.
		peer, known := m.cfg.Members().Find(p.Member)
		if known && m.isStalled(peer.Address) {
			continue
		}
		m.cfg.Logger.Warn("state machine stalled; transferring leadership", "to", peer.Name,
			"applied-index", r.Applied())
		ctx, cancel := context.WithTimeout(m.ctx, m.cfg.StallTimeout)
		err := r.TransferLeadership(ctx, p.Member)
		cancel()
		if err == nil || !m.cfg.IsLeader() {
			return
		}
		m.cfg.Logger.Warn("failed to transfer leadership; retrying", "error", err)
	}
}

// isStalled reports whether the member at address reports a stall. A member that has never stalled,
// or runs an earlier release, does not know the service name.
func (m *Monitor) isStalled(address string) bool {
	ctx, cancel := context.WithTimeout(m.ctx, m.cfg.StallTimeout)
	defer cancel()
	var resp *healthpb.HealthCheckResponse
	err := m.cfg.Client.Connect(probe.At(address), func(conn *grpc.ClientConn) (err error) {
		resp, err = healthpb.NewHealthClient(conn).Check(ctx,
			&healthpb.HealthCheckRequest{Service: applyHealth})
		return err
	})
	return err == nil && resp.GetStatus() == healthpb.HealthCheckResponse_NOT_SERVING
}
