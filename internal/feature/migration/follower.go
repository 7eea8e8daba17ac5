package migration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/feature/migration/etcdpeer"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// ErrCutOver is the reason why a member stops after the cutover. A request that fails with it was
// not applied, and can be submitted to the replica.Member that takes over.
var ErrCutOver = fmt.Errorf("%w: the member has cut over from etcd's protocol", engine.ErrReplaced)

// FollowerConfig configures a Follower.
type FollowerConfig struct {
	// Target describes the data directory, for which PrepareFollower must have returned true.
	Target Target
	// Dir is that directory, opened and claimed.
	Dir     *datadir.Dir
	ID      group.MemberID
	Cluster uint64
	// Store is the open database of Dir. The member applies entries to it, and never closes it.
	Store *store.Store
	// Seeds lists the members for a joining member, until it has caught up. It may be empty.
	Seeds []store.Member

	// TickInterval is the heartbeat interval. ElectionTicks is the election timeout, and WaitTicks
	// is the timeout of a request.
	TickInterval             time.Duration
	ElectionTicks, WaitTicks int
	// Hold prevents the cutover.
	Hold bool
	// Native tests Kvorum's protocol. The member closes it when it leaves etcd's protocol. If it is
	// nil, the test is skipped.
	Native *etcdpeer.NativeProbe
	// QuotaBytes is the space quota that etcd would enforce after a rollback, or 0 for none.
	QuotaBytes int64
	// CheckpointBytes is the growth of the WAL after which etcd's database is rewritten. 0 selects
	// the size of the data, but at least DefaultCheckpointBytes.
	CheckpointBytes int64

	// These fields configure the transport; see etcdpeer.Config.
	Handshake       etcdpeer.Handshake
	Client          *etcdpeer.Client
	PeerURLs        []string
	MaxRequestBytes int
}

// Follower is a running member of an etcd cluster. Its methods are safe for concurrent use.
type Follower struct {
	cfg       FollowerConfig
	wal       *etcddir.Writer
	transport *etcdpeer.Transport
	requests  requestQueue
	restart   restart
	// events carries functions that run calls with the core.
	events chan func(*followerCore)

	// ctx is canceled, with the reason, when the member begins to stop.
	ctx     context.Context
	cancel  context.CancelCauseFunc
	running sync.WaitGroup // the goroutines that run has started
	ready   chan struct{}
	done    chan struct{}
	err     error // set before done is closed
	// prepared is written by prepare, and read after that goroutine has ended.
	prepared *Cutover
	// plan is set before done is closed if the member has cut over.
	plan    campaignPlan
	leaving atomic.Bool // the cutover has begun
	status  atomic.Pointer[statusChange]
	contact atomic.Int64 // last contact with a leader, in Unix nanoseconds

	// v2Err wraps errV2Data while the applied entries have left data in etcd's v2 store.
	v2Err atomic.Pointer[error]

	// applying is held during a job, so that the store can be read at one position.
	applying sync.Mutex
	// flushing keeps flushes of the store and installations of snapshots apart.
	flushing sync.Mutex
	// receiving and sending allow one snapshot at a time in each direction.
	receiving, sending sync.Mutex
	checkpoints        checkpoints
	probes             probes
}

// statusChange is a status, and a channel that is closed when its leader, term or role changes.
type statusChange struct {
	core.Status
	next chan struct{}
}

// maxQueuedEvents limits the received messages and other events that wait for the core.
const maxQueuedEvents = 1024

// OpenFollower starts a member. The caller must route etcd's peer requests to its Transport.
func OpenFollower(cfg FollowerConfig) (*Follower, error) {
	id, err := cfg.Dir.Read()
	if err != nil {
		return nil, err
	}
	if !id.Etcd.Following {
		return nil, fmt.Errorf("data directory %s does not follow an etcd cluster", cfg.Dir.Path())
	}
	m := &Follower{
		cfg: cfg, events: make(chan func(*followerCore), maxQueuedEvents),
		ready: make(chan struct{}), done: make(chan struct{}),
	}
	m.requests.init(cfg.ID)
	m.probes.init(id.Etcd.Version)
	m.checkpoints.due, m.checkpoints.requests = make(chan struct{}, 1), make(chan chan<- error)
	m.ctx, m.cancel = context.WithCancelCause(context.Background())
	if m.wal, err = etcddir.OpenWriter(cfg.Target.WriterOptions()); err != nil {
		return nil, err
	}
	c, err := m.openCore()
	if err != nil {
		return nil, errors.Join(err, m.wal.Close())
	}
	v2, err := m.readV2Data()
	if err != nil {
		return nil, errors.Join(err, m.wal.Close())
	}
	m.recordV2Data(v2)
	log := m.LogStatus()
	m.restart = restart{
		committed: c.committed(), last: log.Last, lastTerm: log.LastTerm,
		replayed: make(chan struct{}),
	}
	c.cutover.blocked = m.v2Err.Load() != nil
	m.status.Store(&statusChange{c.status(), make(chan struct{})})
	m.transport = etcdpeer.New(etcdpeer.Config{
		Self: uint64(cfg.ID), Cluster: cfg.Cluster, PeerURLs: cfg.PeerURLs, Client: cfg.Client,
		Receiver: receiver{m}, MaxRequestBytes: cfg.MaxRequestBytes, Logger: cfg.Target.Logger,
		Handshake: cfg.Handshake,
	})
	m.updatePeers()
	cfg.Target.Logger.Info("following the etcd cluster; until the cutover, etcd can be started on "+
		"this data directory again", "member-id", cfg.ID.String(), "term", uint64(c.term()),
		"applied-index", uint64(c.applied.Index), "hold", cfg.Hold)
	go m.run(c, v2)
	return m, nil
}

func (m *Follower) openCore() (*followerCore, error) {
	pos := m.cfg.Store.Position()
	if term, err := m.wal.Term(uint64(pos.Index)); err != nil || term != uint64(pos.Term) {
		// etcd applies committed entries while it writes them, and crashed before they were synced.
		if err := m.restartLog(); err != nil {
			return nil, fmt.Errorf("etcd's WAL lacks entry %d of its database: %w", pos.Index, err)
		}
	}
	return newCore(coreConfig{
		id: m.cfg.ID, log: m.wal, hard: m.wal.HardState(), applied: pos,
		electionTicks: m.cfg.ElectionTicks, waitTicks: m.cfg.WaitTicks, hold: m.cfg.Hold,
		firstReadID: m.requests.prefix | rand.Uint64N(1<<(idBits-1)) + 1,
		logger:      m.cfg.Target.Logger,
	})
}

// Transport returns the transport, which serves etcd's peer requests.
func (m *Follower) Transport() *etcdpeer.Transport { return m.transport }

// Marker returns the marker for this member's responses to /version on the peer port.
func (m *Follower) Marker() etcdpeer.Marker {
	return etcdpeer.Marker{
		Cluster: m.cfg.Cluster, Member: uint64(m.cfg.ID), CutOver: m.leaving.Load(),
		Hold: m.cfg.Hold, Etcd: m.EtcdVersion(),
	}
}

// Leadership returns the member's view of its group, without locking.
func (m *Follower) Leadership() core.Status { return m.status.Load().Status }

// LeaderChanged is like replica.Member.LeaderChanged.
func (m *Follower) LeaderChanged() (group.MemberID, <-chan struct{}) {
	s := m.status.Load()
	return s.Leader, s.next
}

// Status is like replica.Member.Status, without the sizes of the log.
func (m *Follower) Status() replica.Status {
	pos := m.cfg.Store.Position()
	_, unconfirmed := m.unconfirmed()
	return replica.Status{
		Status: m.Leadership(), Applied: pos.Index, Config: pos.Config,
		ConfigIndex: pos.ConfigIndex, Queued: int(m.requests.proposalCount.Load()),
		Unconfirmed: unconfirmed,
	}
}

// LogStatus is like replica.Member.LogStatus, for etcd's WAL.
func (m *Follower) LogStatus() replica.LogStatus {
	termAt := func(index group.Index) group.Term {
		term, _ := m.wal.Term(uint64(index)) // 0 if the entry has been deleted
		return group.Term(term)
	}
	last, _ := m.wal.LastIndex() // never fails
	s := replica.LogStatus{
		Last: group.Index(last), LastAtStart: m.restart.last, Durable: m.cfg.Store.DurableIndex(),
	}
	s.LastTerm, s.DurableTerm = termAt(s.Last), termAt(s.Durable)
	if at := m.contact.Load(); at != 0 {
		s.LastContact = time.Unix(0, at)
	}
	return s
}

// Progress is like replica.Member.Progress.
func (m *Follower) Progress(ctx context.Context) ([]core.Progress, error) {
	var all []core.Progress
	if err := m.call(ctx, func(c *followerCore) { all = c.progress() }); err != nil {
		return nil, err
	}
	return all, nil
}

// TransferLeadership is like replica.Member.TransferLeadership. If to is 0, it prefers etcd.
func (m *Follower) TransferLeadership(ctx context.Context, to group.MemberID) error {
	before := m.Leadership().Leader
	retry := time.Tick(m.electionTimeout())
	for due := true; ; {
		leader, changed := m.LeaderChanged()
		if leader != 0 && (leader == to || to == 0 && leader != before) {
			return nil
		}
		if due && leader != 0 {
			found := false
			if err := m.call(ctx, func(c *followerCore) { found = c.transfer(to) }); err != nil {
				return fmt.Errorf("transfer leadership: %w", err)
			}
			if due = false; !found {
				return fmt.Errorf("transfer leadership: %w", replica.ErrNoSuccessor)
			}
		}
		select {
		case <-changed:
		case <-retry:
			due = true
		case <-ctx.Done():
			return fmt.Errorf("transfer leadership: %w", context.Cause(ctx))
		case <-m.done:
			return m.stopCause()
		}
	}
}

// Flush makes the applied entries durable in the store.
func (m *Follower) Flush(context.Context) error {
	m.flushing.Lock()
	defer m.flushing.Unlock()
	return m.cfg.Store.Flush()
}

// Ready is like replica.Member.Ready.
func (m *Follower) Ready() <-chan struct{} { return m.ready }

// Done returns a channel that is closed when the member has stopped.
func (m *Follower) Done() <-chan struct{} { return m.done }

// Err returns the reason why the member has stopped: ErrCutOver, replica.ErrRemoved or a failure.
// It is nil while the member is running and after Close. After a failure, etcd can be started on
// the directory, unless the cutover has taken effect.
func (m *Follower) Err() error {
	if wait.IsClosed(m.done) {
		return m.err
	}
	return nil
}

// Close stops the member, and returns the failure that had stopped it, if any. A cutover in
// progress is completed first.
func (m *Follower) Close() error {
	m.cancel(replica.ErrStopped)
	<-m.done
	if errors.Is(m.err, ErrCutOver) {
		return nil
	}
	return m.err
}

// stopCause returns the error for a request to a member that has stopped.
func (m *Follower) stopCause() error {
	if m.err == nil || errors.Is(m.err, ErrCutOver) {
		return cmp.Or(m.err, replica.ErrStopped)
	}
	return fmt.Errorf("%w: %w", replica.ErrStopped, m.err)
}

// post queues f, to be called with the core. It fails if the member is stopping.
func (m *Follower) post(ctx context.Context, f func(*followerCore)) error {
	select {
	case m.events <- f:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-m.ctx.Done():
		return replica.ErrStopped
	}
}

// call calls f with the core and waits for it. After an error, f may still be running.
func (m *Follower) call(ctx context.Context, f func(*followerCore)) error {
	called := make(chan struct{})
	_ = m.post(ctx, func(c *followerCore) { // the select reports the error
		f(c)
		close(called)
	})
	select {
	case <-called:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-m.done:
		return m.stopCause()
	}
}

func (m *Follower) updateIdentity(change func(*datadir.Etcd) error) error {
	return m.cfg.Dir.Exclusively(func() error {
		id, err := m.cfg.Dir.Read()
		before := id
		if err == nil {
			err = change(&id.Etcd)
		}
		if err != nil || id == before {
			return err
		}
		return m.cfg.Dir.Write(id)
	})
}

func (m *Follower) electionTimeout() time.Duration {
	return time.Duration(m.cfg.ElectionTicks) * m.cfg.TickInterval
}
