package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/raft/driver"
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/logqueue"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/directio"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// Member is a running member of a Raft group. Its methods are safe for concurrent use.
type Member struct {
	cfg    Config
	log    *raftlog.Log
	driver *driver.Member
	// unsynced wraps log for the driver. It is nil without Config.UnsafeNoSync.
	unsynced *unsyncedLog

	witness     *witnessIO
	historyFile backgroundFile

	opened       time.Time
	writingSince atomic.Int64 // the uptime at which the log writer became busy, or 0

	// held from the start of an incoming snapshot until it is installed or rejected
	receiving sync.Mutex

	stopOnce sync.Once
	stop     chan struct{} // closed to stop the goroutines
	done     chan struct{} // closed once they have exited and all resources are released
	// err is the reason why the member stopped, or nil after Close. It is set before stop is
	// closed.
	err     error
	running sync.WaitGroup
}

// Status is a member's view of its group.
type Status struct {
	core.Status
	// Applied is the last entry applied to the local state machine.
	Applied Index
	// Config is the configuration as of Applied, and ConfigIndex is its version for
	// Reconfiguration.If.
	Config      Configuration
	ConfigIndex Index
	// Queued is the number of requests waiting to be proposed.
	Queued int
	// LogBytes is the size of the log on disk.
	LogBytes int64
	// LogWrittenBytes is the number of bytes written to the log since it was opened.
	LogWrittenBytes uint64
	// Unconfirmed is the number of entries from before the last restart that the member may have
	// applied then, but has not applied again. After the replay, they wait for a leader.
	Unconfirmed int
}

// Open starts a member from the log in cfg.Dir and the state in cfg.StateMachine, which must be
// consistent with each other. It takes ownership of the state machine and the transport, and closes
// them if it fails.
func Open(cfg Config) (*Member, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, errors.Join(err, cfg.release())
	}
	cfg.Logger = logqueue.Wrap(cfg.Logger) // the event loop must never wait for the log output
	m, err := open(cfg)
	if err != nil {
		return nil, errors.Join(err, cfg.Transport.Close(), cfg.StateMachine.Close())
	}
	if err := cfg.Transport.Start(m); err != nil {
		m.fail(nil)
		m.running.Wait()
		return nil, errors.Join(fmt.Errorf("failed to start transport: %w", err), m.release())
	}
	go m.runShutdown()
	return m, nil
}

// release closes the transport and the state machine, if they are set.
func (c Config) release() (err error) {
	if c.Transport != nil {
		err = c.Transport.Close()
	}
	if c.StateMachine != nil {
		err = errors.Join(err, c.StateMachine.Close())
	}
	return err
}

func open(cfg Config) (*Member, error) {
	log, err := openLog(cfg)
	if err != nil {
		return nil, err
	}
	m, err := newMember(cfg, log)
	if err != nil {
		return nil, errors.Join(err, log.Close())
	}
	m.historyFile.write(m.History())
	m.running.Add(3)
	go m.runLoop()
	go m.runLogWriter()
	go m.runApplier()
	return m, nil
}

// logCacheBytes limits the cache of recent entries, which serves slightly lagging followers. A
// follower evicts entries early once it has applied them, and the leader once all members have
// them.
const logCacheBytes = 8 << 20

func openLog(cfg Config) (*raftlog.Log, error) {
	opts := raftlog.Options{
		FS: cfg.FS, Dir: cfg.Dir, Logger: cfg.Logger,
		Identity:         raftlog.Identity{Cluster: cfg.Cluster, Member: cfg.ID},
		SegmentSizeBytes: cfg.Limits.SegmentBytes,
		CacheBytes:       logCacheBytes,
		Now:              time.Now,
		RenameSegments:   cfg.RenameSegments,
		AwaitSpace:       cfg.AwaitSpace,
		OnSync:           cfg.ObserveSync,
		OnWrite:          cfg.ObserveWrite,
	}
	// A direct write waits for the disk even without a sync.
	startsUnsynced := cfg.UnsafeNoSync && isOnlyMember(cfg.StateMachine.Position().Config, cfg.ID)
	if disk.IsPlain(cfg.FS) && !startsUnsynced {
		opts.OpenWriter = openDirect
	}
	exists, err := raftlog.Exists(cfg.FS, cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("failed to check for an existing Raft log: %w", err)
	}
	switch {
	case exists:
		return raftlog.Open(opts)
	case cfg.Create:
		pos := cfg.StateMachine.Position()
		if pos.Index == 0 { // a joining member, whose ID may have been used with another disk
			opts.FirstBoot = raftlog.JoinBoot(time.Now())
		}
		return raftlog.Create(opts, raftlog.Snapshot{Index: pos.Index, Term: pos.Term})
	default:
		return nil,
			fmt.Errorf("%w: no Raft log in %s: a member that has lost its log cannot vote "+
				"safely; restore the directory, or remove this member from the cluster and add "+
				"it again",
				ErrBroken, cfg.Dir)
	}
}

// openDirect opens a segment for direct I/O, which saves about 50 microseconds per synced write.
func openDirect(path string) (raftlog.Writer, error) {
	f, err := directio.Open(path)
	if err != nil {
		return nil, err
	}
	return f, nil
}

func newMember(cfg Config, log *raftlog.Log) (*Member, error) {
	m := &Member{cfg: cfg, log: log, stop: make(chan struct{}), done: make(chan struct{})}
	m.opened, m.witness = time.Now(), newWitnessIO(m)
	m.historyFile.member, m.historyFile.name = m, history.File
	limits, outageTicks := driver.Limits(cfg.Limits), 0
	if limits.WaitTicks == 0 {
		outageTicks = DefaultWaitTicks
	}
	limits.WaitTicks = max(limits.WaitTicks, 0)
	var err error
	var driverLog driver.Log = log
	if cfg.UnsafeNoSync {
		m.unsynced, err = newUnsyncedLog(m)
		if err != nil {
			return nil, err
		}
		driverLog = m.unsynced
	}
	m.driver, err = driver.New(driver.Config{
		ID: cfg.ID, Log: driverLog, StateMachine: cfg.StateMachine,
		Env:           environment{cfg.Transport, m},
		Alone:         (*driver.Alone)(cfg.Alone),
		ElectionTicks: cfg.ElectionTicks, HeartbeatTicks: cfg.HeartbeatTicks,
		StallTicks: cfg.StallTicks, Pipelining: cfg.Pipelining, ObserveAppend: cfg.ObserveAppend,
		Witness: m.witness, WitnessRecord: savedWitnessRecord(cfg),
		SaveHistory: m.historyFile.save, SavedHistory: savedHistory(cfg),
		Limits: limits, OutageTicks: outageTicks, Logger: cfg.Logger, Now: time.Now,
	})
	return m, err
}

// Propose replicates command and returns the state machine's result once it has been applied on
// this member. It can be called on any member. The caller must not modify command until Propose
// returns. Without a quorum, it waits until the deadline of ctx, or as Limits.WaitTicks describes.
// See the package documentation for the errors.
func (m *Member) Propose(ctx context.Context, command []byte) (any, error) {
	for {
		p, err := m.driver.Submit(command)
		if err != nil {
			return nil, err
		}
		if _, ok := ctx.Deadline(); !ok {
			p.LimitOutage()
		}
		if result, err := await[any](ctx, p); !m.expiredEarly(ctx, err) {
			return result, err
		}
	}
}

// expiredEarly reports whether a request with a deadline failed, without any effect, because of the
// default limit for requests that have none. Both kinds can share a batch.
func (m *Member) expiredEarly(ctx context.Context, err error) bool {
	if err == nil || m.cfg.Limits.WaitTicks != 0 {
		return false
	}
	_, hasDeadline := ctx.Deadline()
	return hasDeadline && ctx.Err() == nil && !errors.Is(err, ErrUnknown) &&
		!errors.Is(err, ErrStopped) &&
		(errors.Is(err, ErrNoLeader) || errors.Is(err, ErrNotSent) || errors.Is(err, ErrTimedOut))
}

// Read is a linearizable read barrier. It returns once this member's state includes every command
// that any member acknowledged before the call. The returned index has been applied. A failed Read
// has no effect and is safe to retry.
func (m *Member) Read(ctx context.Context) (Index, error) {
	for {
		var r driver.Reading
		if err := m.driver.BeginRead(&r); err != nil {
			return 0, err
		}
		if index, err := await[Index](ctx, &r); !m.expiredEarly(ctx, err) {
			return index, err
		}
	}
}

// Status returns the member's view of its group.
func (m *Member) Status() Status {
	pos := m.driver.Position()
	return Status{
		Status: m.driver.Leadership(), Applied: pos.Index, Config: pos.Config,
		ConfigIndex: pos.ConfigIndex, Queued: m.driver.Queued(), LogBytes: m.log.SizeBytes(),
		LogWrittenBytes: m.log.Stats().WrittenBytes, Unconfirmed: m.countUnconfirmed(),
	}
}

// Leadership returns the subset of Status that is available without locking. It is suitable for hot
// paths.
func (m *Member) Leadership() core.Status { return m.driver.Leadership() }

// LeaderChanged returns the current leader, or zero if it is unknown, and a channel that is closed
// when the leader, term or role changes, or when the member stops. A stopped member is not the
// leader and knows no leader.
func (m *Member) LeaderChanged() (MemberID, <-chan struct{}) {
	s, next := m.driver.LeaderChanged()
	return s.Leader, next
}

// Ready returns a channel that is closed once the member has applied an entry of its current term,
// and therefore all entries committed in earlier terms. After a restart, the member can still lag
// behind its current term: use Read to wait for all acknowledged writes. The channel stays open if
// the member stops first.
func (m *Member) Ready() <-chan struct{} { return m.driver.Ready() }

// Progress returns the replication progress of all members in ascending ID order, or nil if this
// member is not the leader.
func (m *Member) Progress(ctx context.Context) ([]core.Progress, error) {
	var out []core.Progress
	if err := m.do(ctx, func(*core.Core) []core.Event {
		out = m.driver.Progress()
		return nil
	}); err != nil {
		return nil, err // do not read out; the loop may still write it
	}
	return out, nil
}

// do runs f on the loop and steps the events that it returns.
func (m *Member) do(ctx context.Context, f func(*core.Core) []core.Event) error {
	return m.wait(ctx, m.driver.Do(f))
}

// wait blocks until done is closed, ctx is done or the member stops.
func (m *Member) wait(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-m.stop:
		return ErrStopped
	}
}

// HandleMessages implements transport.Handler.
func (m *Member) HandleMessages(from group.MemberID, msgs []*raftpb.Message) {
	m.driver.Receive(from, msgs)
}

// HandleSnapshot implements transport.Handler. It receives one snapshot at a time.
func (m *Member) HandleSnapshot(
	ctx context.Context, from group.MemberID, msg *raftpb.Message, r io.Reader,
) error {
	m.receiving.Lock()
	defer m.receiving.Unlock()
	settled, err := m.driver.ReceiveSnapshot(from, msg, r)
	if err != nil {
		return err
	}
	select {
	case <-settled:
		return nil
	case <-m.stop:
		return ErrStopped
	}
}

// PeerUnreachable implements transport.Handler.
func (m *Member) PeerUnreachable(id group.MemberID) { m.driver.Unreachable(id) }

// PeerDown implements transport.LivenessHandler.
func (m *Member) PeerDown(id group.MemberID) { m.driver.PeerDown(id) }

// PeerUp implements transport.LivenessHandler.
func (m *Member) PeerUp(id group.MemberID) { m.driver.PeerUp(id) }

// SnapshotSent implements transport.Handler.
func (m *Member) SnapshotSent(id group.MemberID, err error) { m.driver.SnapshotSent(id, err) }

// HandleRemoved records that the voter by has durably applied this member's removal. The member
// stops with ErrRemoved once a majority of the other voters that it knows have confirmed.
//
// The leader stops replicating to a member as soon as it applies the removal, so a removed member
// can miss that entry. An application that wires up its own transport must call HandleRemoved, for
// example when transport.Config.Refused reports transport.ErrRemoved, or the member may never stop.
func (m *Member) HandleRemoved(by MemberID) { m.driver.Removed(by) }

// Done returns a channel that is closed when the member has stopped, because of Close or an error.
func (m *Member) Done() <-chan struct{} { return m.done }

// Err returns the reason why the member stopped. It is nil while the member is running and after
// a clean Close. It wraps ErrBroken after a disk failure or an invariant violation.
func (m *Member) Err() error {
	select {
	case <-m.stop:
		return m.err
	default:
		return nil
	}
}

// Close stops the member, waits for its goroutines and releases its resources. In-flight proposals
// fail with ErrUnknown. Close does not transfer leadership; call TransferLeadership first. If the
// member had already stopped because of an error, Close returns that error. Close waits for a
// running Apply, so the state machine must not call it.
func (m *Member) Close() error {
	m.releaseWitness()
	m.fail(nil)
	<-m.done
	return m.err
}

// fail stops the member. err is nil for a regular Close.
func (m *Member) fail(err error) {
	m.stopOnce.Do(func() {
		m.err = err
		cause := ErrStopped
		if err != nil {
			level := slog.LevelError
			if errors.Is(err, ErrRemoved) {
				level = slog.LevelInfo
			}
			m.cfg.Logger.Log(context.Background(), level, "stopping Raft member", "error", err)
			cause = fmt.Errorf("%w: %w", ErrStopped, err)
		}
		m.driver.Stop(cause)
		m.witness.cancel()
		close(m.stop)
	})
}

// runShutdown waits for the other goroutines to exit and releases the member's resources.
func (m *Member) runShutdown() {
	<-m.stop
	m.running.Wait()
	if err := m.release(); err != nil && m.err == nil {
		m.cfg.Logger.Warn("failed to close Raft member", "error", err)
	}
	logqueue.Flush(m.cfg.Logger)
	close(m.done)
}

func (m *Member) release() error {
	err := m.cfg.Transport.Close()
	m.historyFile.write(m.History()) // tools read it instead of the log
	if m.err == nil {
		// Flushing only shortens the replay at the next start. It is not needed for durability.
		err = errors.Join(err, m.cfg.StateMachine.Flush())
	}
	return errors.Join(err, m.cfg.StateMachine.Close(), m.log.Close())
}

func (m *Member) electionTimeout() time.Duration {
	return time.Duration(m.cfg.ElectionTicks) * m.cfg.TickInterval
}

// ticks returns the channel that drives the logical clock, and a function that stops it.
func (m *Member) ticks() (<-chan time.Time, func()) {
	if clock, ok := m.cfg.Transport.(interface {
		Ticks(time.Duration) (<-chan time.Time, func())
	}); ok { // see transport.SharedPort
		return clock.Ticks(m.cfg.TickInterval)
	}
	t := time.NewTicker(m.cfg.TickInterval)
	return t.C, t.Stop
}
