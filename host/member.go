package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/health"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/internal/availability"
	"github.com/kvorum/kvorum/host/internal/clock"
	"github.com/kvorum/kvorum/host/internal/discovery"
	"github.com/kvorum/kvorum/host/internal/divergence"
	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/join"
	"github.com/kvorum/kvorum/host/internal/membership"
	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/host/internal/recovery"
	"github.com/kvorum/kvorum/host/internal/storage"
	"github.com/kvorum/kvorum/host/internal/upgrade"
	"github.com/kvorum/kvorum/internal/api/portmux"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/logqueue"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/transport"
)

const (
	// transferTimeout limits a leadership transfer requested through RaftAdmin.
	transferTimeout = 3 * time.Second
	// closeTransferTimeout limits the leadership transfer in Close. It is short because no member
	// can take over when all are stopping, and an election would not take much longer.
	closeTransferTimeout = 600 * time.Millisecond
)

// Member is a running member, which may not belong to a group yet. Its methods are safe for
// concurrent use.
type Member struct {
	cfg            Config
	dir            *datadir.Dir
	id             MemberID
	port           *portmux.Port
	client         probe.Client
	expiries       *tlsconfig.Expiries // nil without TLS
	health         *health.Server
	servers        servers
	leaderNotifier leaderNotifier
	metrics        *metrics
	panics         panicGuard
	caughtUp       atomic.Bool // has applied every write acknowledged before Open
	changes        hoststate.Notifier
	contactLosses  atomic.Uint64 // failures that runContactCheck has seen
	contacts       contacts

	// These components exist from Open.
	joiner       *join.Joiner
	clock        *clock.Clock
	availability *availability.Monitor
	successor    *recovery.SuccessorCheck

	// mu serializes the start of the replica and guards identity.
	mu       sync.Mutex
	identity datadir.Identity
	invited  []*hostpb.Member // the members at the time this one was invited
	started  chan struct{}
	// Written before started is closed.
	replica    *replica.Member
	state      storage.Machine
	transport  *transport.GRPC
	addresses  *discovery.Tracker
	membership *membership.Manager
	upgrades   *upgrade.Coordinator
	divergence *divergence.Monitor
	witness    *witnessctl.Controller
	recorder   *archive.Recorder // nil without an archive
	replayEnd  Index             // last entry of the Raft log at the start
	// replayIsBlocked is set once awaitReplay has given up.
	replayIsBlocked atomic.Bool

	// bootstrapped is set if this process created the Raft group. secondGroup is set if that was a
	// mistake: an existing group already lists a member at this address, so this member stops.
	bootstrapped bool
	secondGroup  atomic.Bool

	ctx    context.Context // canceled by Close or when the replica stops
	cancel context.CancelFunc
	// serving is canceled by resign when Close begins. That permanently stops Config.WhileLeader,
	// timers and subscriptions.
	serving context.Context
	resign  context.CancelFunc
	running sync.WaitGroup
	ended   chan struct{}
	closing sync.Once
	err     error // stop reason; written before ended is closed
}

// Open starts a member. It returns once the port is being served. Use WaitReady to wait until the
// member has joined a group and caught up.
func Open(cfg Config) (_ *Member, err error) {
	defer func() {
		if err != nil {
			cfg.closeListeners()
		}
	}()
	cfg = cfg.withDefaults()
	defer logqueue.Flush(cfg.Logger)
	if err := cmp.Or(cfg.validate(), cfg.resolveWitness()); err != nil {
		return nil, err
	}
	if err := cfg.State.claim(); err != nil {
		return nil, fmt.Errorf("host: %w", err)
	}
	m := &Member{
		cfg: cfg, started: make(chan struct{}), ended: make(chan struct{}),
		leaderNotifier: newLeaderNotifier(), health: health.NewServer(),
		client: probe.Client{Dial: cfg.Dial, LookupHost: cfg.LookupHost},
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.serving, m.resign = context.WithCancel(m.ctx)
	if d, ok := m.cfg.State.(*Disk); ok {
		d.memory = m.cfg.memoryLimits()
	}
	if err := m.open(); err != nil {
		m.cancel()
		m.release()
		m.running.Wait()
		cfg.State.free()
		return nil, err
	}
	m.running.Go(func() {
		if r, err := m.await(m.ctx); err == nil {
			m.availability.Run(r)
		}
	})
	m.running.Go(func() { m.runWhileLeader(m.serving) })
	go m.runShutdown()
	return m, nil
}

// Name returns the member's Config.ID.
func (m *Member) Name() string { return m.cfg.ID }

// ID returns the member ID, which is generated at the first start and never reused in the group.
func (m *Member) ID() MemberID { return m.id }

// Started is closed when the member has a group. It stays open if the member stops first.
func (m *Member) Started() <-chan struct{} { return m.started }

// WaitReady blocks until the member has a group, has applied every write acknowledged before it
// started, and is a voter (unless it is meant to stay a learner). Catching up requires a quorum.
// WaitReady fails if the member has stopped or must not serve its state (see ErrDiverged).
func (m *Member) WaitReady(ctx context.Context) error {
	for !m.caughtUp.Load() {
		err := m.readBarrier(ctx)
		switch {
		case err == nil:
			m.addresses.AwaitOwnAddress(ctx)
			m.caughtUp.Store(true)
		case m.ctx.Err() != nil || errors.Is(err, replica.ErrStopped):
			return m.stoppedError(err)
		case errors.Is(err, ErrDiverged), errors.Is(err, ErrVersion):
			return err
		case !wait.For(ctx, probe.PollInterval): // a limit can fail a read before ctx is done
			return fmt.Errorf("%w: this member has not caught up: %w", ErrNoLeader,
				context.Cause(ctx))
		}
	}
	for {
		changed := m.LeaderChanged() // also signals membership changes and the stop
		if m.ctx.Err() != nil {
			return m.stoppedError(nil)
		}
		if !m.awaitsPromotion() {
			m.witness.Settle(ctx)
			return m.state.Host().CheckServing()
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: this member is not a voter yet: %w", ErrNoLeader,
				context.Cause(ctx))
		}
	}
}

// stoppedError returns replica.ErrStopped, together with the stop reason if it is known. seen is
// the error of a request that the stop interrupted, or nil.
func (m *Member) stoppedError(seen error) error {
	reason := cmp.Or(m.Err(), seen, replica.ErrStopped)
	if errors.Is(reason, replica.ErrStopped) {
		return reason
	}
	return fmt.Errorf("%w: %w", replica.ErrStopped, reason)
}

// awaitsPromotion reports whether this member is a learner that will be promoted automatically.
func (m *Member) awaitsPromotion() bool {
	return slices.ContainsFunc(m.Members(), func(p Peer) bool {
		return p.ID == m.id && p.Learner && p.Promote
	})
}

// await blocks until the replica has started and returns it.
func (m *Member) await(ctx context.Context) (*replica.Member, error) {
	if r := m.replicaOrNil(); r != nil {
		return r, nil
	}
	select {
	case <-m.started:
		return m.replica, nil
	case <-m.ctx.Done():
		return nil, replica.ErrStopped
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: this member has no group yet: %w", ErrNoLeader,
			context.Cause(ctx))
	}
}

// replicaOrNil returns the replica, or nil if it has not started yet.
func (m *Member) replicaOrNil() *replica.Member {
	select {
	case <-m.started:
		return m.replica
	default:
		return nil
	}
}

// Done is closed when the member has stopped, because of Close, its removal or an error.
func (m *Member) Done() <-chan struct{} { return m.ended }

// Err returns the reason why the member stopped, such as ErrRemoved or ErrSecondGroup. It is nil
// while the member runs and after a clean Close.
func (m *Member) Err() error {
	select {
	case <-m.ended:
		return m.err
	default:
		return nil
	}
}

// Close transfers leadership, waits up to 5 s for unary calls in flight and stops the member. It
// returns the same error as Err. It waits for the state machine, for callbacks of Disk.View and for
// Config.WhileLeader, so they must not call it.
func (m *Member) Close() error {
	m.closing.Do(func() {
		if r := m.replicaOrNil(); r != nil {
			r.BeginShutdown()
		}
		m.resign()
		m.health.Shutdown()
		m.flushArchive()
		if m.IsLeader() {
			ctx, cancel := context.WithTimeout(context.Background(), closeTransferTimeout)
			_ = m.replica.TransferLeadership(ctx, 0) // fails if there is no other voter
			cancel()
		}
		m.servers.drain()
		m.cancel()
	})
	<-m.ended
	return m.err
}

// runShutdown waits for the replica to stop or for Close, and then releases all resources.
func (m *Member) runShutdown() {
	defer close(m.ended)
	defer logqueue.Flush(m.cfg.Logger)
	if r, err := m.await(m.ctx); err == nil {
		// keep watching Apply during shutdown
		watching, stop := context.WithCancel(context.Background())
		var wg sync.WaitGroup
		wg.Go(func() { m.state.Watchdog().Run(watching) })
		defer wg.Wait()
		defer stop()
		select {
		case <-r.Done():
		case <-m.ctx.Done():
		}
	}
	m.cancel()
	m.leaderNotifier.notify()
	m.release()
	m.running.Wait()
	m.cfg.State.free()
}

// release closes whatever has been opened.
func (m *Member) release() {
	m.servers.close()
	m.mu.Lock() // prevents a concurrent start of the replica
	defer m.mu.Unlock()
	if m.replica != nil {
		err := m.divergence.StopReason(m.replica.Close(), m.replayEnd)
		if m.secondGroup.Load() {
			err, m.identity.InitialState = m.secondGroupError(), secondGroupMark
		}
		m.err = cmp.Or(m.err, err, m.successor.Err()) // a failed bootstrap has set it already
		if errors.Is(err, ErrRemoved) || errors.Is(err, ErrSecondGroup) {
			m.identity.Removed = true
			if err := m.dir.Write(m.identity); err != nil {
				m.cfg.Logger.Warn("failed to record this member's removal in the data directory",
					"error", err)
			}
		}
	}
	if m.port != nil {
		_ = m.port.Close()
	}
	if m.dir != nil {
		_ = m.dir.Close()
	}
}
