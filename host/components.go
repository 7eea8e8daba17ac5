package host

import (
	"context"
	"io"
	"time"

	"github.com/kvorum/kvorum/host/internal/availability"
	"github.com/kvorum/kvorum/host/internal/clock"
	"github.com/kvorum/kvorum/host/internal/discovery"
	"github.com/kvorum/kvorum/host/internal/divergence"
	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/join"
	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/host/internal/upgrade"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica/core"
)

// Each package below internal/ owns one responsibility of a member, and receives only the
// operations that it uses:
//
//	session       exactly-once commands
//	hoststate     the replicated metadata, timers and events, and the framing of commands
//	storage       the three kinds of State
//	probe         calls to other members by address
//	recovery      restores and ForceNewCluster
//	join          joining or founding a group
//	membership    membership changes, invitations and promotions
//	discovery     the addresses of members that have moved
//	upgrade       the feature level and the application version
//	divergence    checkpoints, and reports of a mismatch
//	clock         the timestamps of commands
//	availability  stalled and leaderless members

// createComponents creates the components that a member needs before it has a group.
func (m *Member) createComponents() {
	var snapshot func(io.Writer) error
	if s, ok := m.cfg.State.(*inMemory); ok {
		snapshot = s.app.Snapshot
	}
	m.joiner = join.New(m.ctx, join.Config{
		Self: m.self(), Join: m.cfg.Join, Learner: m.cfg.Learner, Dir: m.dir,
		Expect: m.cfg.expectedMembers(), Versions: m.cfg.firstVersions(), Snapshot: snapshot,
		Found: m.startFounder, Started: m.started, Client: &m.client, Logger: m.cfg.Logger,
		Program: m.cfg.votingProgram(),
		WithIdentity: func(f func(*datadir.Identity) error) error {
			m.mu.Lock()
			defer m.mu.Unlock()
			return f(&m.identity)
		},
	}, m.identity.InitialState)
	m.clock = clock.New(clock.Config{
		Voters: m.voterClocks, Offset: m.cfg.test.clockOffset, Logger: m.cfg.Logger,
		Read:       func(ctx context.Context) (Index, error) { return m.replica.Read(ctx) },
		Replicated: func() time.Time { return m.state.Host().Time() },
	})
	m.availability = availability.NewMonitor(m.ctx, availability.Config{
		StallTimeout: m.cfg.stallTimeout(),
		ApplySteps:   func() uint64 { return m.state.Watchdog().Steps() },
	})
	m.metrics = newMetrics(m)
	m.panics = panicGuard{member: m.cfg.ID, count: m.metrics.panics, log: m.cfg.Logger}
}

// createGroupComponents creates the components that need the state, before the replica opens. It
// stops a member that has diverged earlier.
func (m *Member) createGroupComponents() error {
	m.divergence = divergence.NewMonitor(divergence.Config{
		Self: m.id, Skip: m.cfg.SkipDivergenceCheck,
		FS: m.cfg.FS, Dir: m.dir.Path(), State: m.state.Host(), Position: m.state.Position,
		IsLeader: m.IsLeader, Changed: m.Changed, Propose: m.proposeOwn, Logger: m.cfg.Logger,
	})
	halted, err := m.divergence.CheckMarker()
	if err != nil {
		return err
	}
	if halted {
		m.cancel()
	}
	m.upgrades = upgrade.New(upgrade.Config{
		Self: m.id, Supported: m.cfg.firstVersions(), Hold: m.cfg.HoldUpgrade, State: m.state,
		IsLeader: m.IsLeader, Propose: m.proposeOwn, Now: m.clock.Now, Logger: m.cfg.Logger,
		Progress: func(ctx context.Context) ([]core.Progress, error) {
			return m.replica.Progress(ctx)
		},
	})
	m.witness, m.transport = m.newWitnessController(), m.newTransport()
	m.addresses = discovery.NewTracker(m.ctx, discovery.Config{
		Self: m.self(), Group: m.identity.Cluster, Join: m.cfg.Join, State: m.state,
		Transport: m.transport, Client: &m.client, Logger: m.cfg.Logger,
		MembersChanged:  m.leaderNotifier.membersChanged,
		FoundOtherGroup: func(p hoststate.Peer) { m.successor.Check(m.ctx, p) },
	})
	return nil
}

// startTasks starts the goroutines of a member whose replica is running.
func (m *Member) startTasks() {
	m.running.Go(m.runLeaderWatch)
	m.running.Go(m.runAnnounce)
	m.running.Go(m.membership.Run)
	m.running.Go(func() { m.divergence.Run(m.ctx) })
	m.running.Go(func() { m.upgrades.Run(m.ctx) })
	m.running.Go(func() { m.clock.Run(m.ctx) })
	m.running.Go(func() { m.runTimers(m.serving) })
	m.running.Go(m.runContactCheck)
	if m.cfg.WitnessProvider != nil {
		m.running.Go(func() { m.witness.Run(m.ctx) })
	}
	m.running.Go(func() { m.addresses.Run(m.membership) })
}

// self returns this member's name, ID and current address.
func (m *Member) self() hoststate.Peer {
	return hoststate.Peer{Name: m.cfg.ID, ID: m.id, Address: m.cfg.Address}
}

// proposeOwn proposes one of the host's idempotent commands, and returns its index.
func (m *Member) proposeOwn(ctx context.Context, command []byte) (Index, error) {
	ctx, cancel := context.WithTimeout(ctx, probe.CallTimeout)
	defer cancel()
	_, at, err := m.propose(ctx, command, false)
	return at, err
}
