package server

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/internal/migration/etcdfollow"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// commonMember is the part of member that both a replica and an etcd follower implement.
type commonMember interface {
	BeginRead() (*replica.Reading, error)
	Read(ctx context.Context) (group.Index, error)
	Progress(ctx context.Context) ([]core.Progress, error)
	Status() replica.Status
	LogStatus() replica.LogStatus
	Leadership() core.Status
	LeaderChanged() (group.MemberID, <-chan struct{})
	TransferLeadership(ctx context.Context, to group.MemberID) error
	Flush(ctx context.Context) error
	Ready() <-chan struct{}
	Done() <-chan struct{}
	Err() error
	Close() error
}

// follower is a member in etcd's protocol; see etcdfollow.Member. After it has stopped for the
// cutover, requests that were not applied fail with etcdfollow.ErrCutOver.
type follower interface {
	commonMember
	// propose proposes a request. If term is not 0, the request is applied only if this member is
	// the leader of that term.
	propose(req *pb.InternalRaftRequest, term group.Term) (proposal, error)
	ProposeChange(ctx context.Context, change *raftpb.ConfChange) error
}

// proposal is a request in flight; see replica.Proposal.
type proposal interface {
	Done() <-chan struct{}
	Result() (any, error)
	GiveUp(cause error) (any, error)
}

// peerStatuses reports the status of the connections to the other members.
type peerStatuses interface {
	PeerStatus(id group.MemberID) transport.PeerStatus
}

// nativeMember is a replica with its transport.
type nativeMember struct {
	member
	peers
	peerStatuses
}

// migratingMember is the member of a Server that started as a follower of an etcd leader. It passes
// each call to the follower until the cutover, and to the replica from then on. A Server that
// starts in any other way uses its replica directly. Its methods are safe for concurrent use.
//
//	following             cutting over                 native
//	follower runs    ->   follower has stopped    ->   replica runs
//	                      requests wait for switched
type migratingMember struct {
	migratingConfig
	// native is set when the replica has opened, and switched is closed right after that.
	native   atomic.Pointer[nativeMember]
	switched chan struct{}
	// elected is set when the first election of the replica has succeeded or timed out.
	elected atomic.Bool
	// changed is closed and replaced when the follower's leader changes, and at the switch.
	changed atomic.Pointer[chan struct{}]

	markReady   func()
	requestStop func()
	ready, stop chan struct{}
	done        chan struct{}
	// err is the reason why the member stopped. It is valid once done is closed.
	err error
}

// migratingConfig connects a migratingMember to its Server.
type migratingConfig struct {
	follower follower
	// etcd reaches the other members before the cutover.
	etcd interface {
		peers
		peerStatuses
	}
	// Exactly one of cutOver and release is called, after the follower has stopped. cutOver opens
	// the replica. Both take ownership of the store and the peer listeners.
	cutOver func() (*nativeMember, error)
	release func() error
}

// newMigratingMember returns a member on which run must be called.
func newMigratingMember(cfg migratingConfig) *migratingMember {
	m := &migratingMember{
		migratingConfig: cfg, switched: make(chan struct{}), ready: make(chan struct{}),
		stop: make(chan struct{}), done: make(chan struct{}),
	}
	m.changed.Store(new(make(chan struct{})))
	m.markReady = sync.OnceFunc(func() { close(m.ready) })
	m.requestStop = sync.OnceFunc(func() { close(m.stop) })
	return m
}

// run supervises the follower and then the replica, until the member stops.
func (m *migratingMember) run() {
	defer close(m.done)
	m.supervise(m.follower)
	closeErr := m.follower.Close()
	if err := m.follower.Err(); !errors.Is(err, etcdfollow.ErrCutOver) {
		m.notifyLeaderChanged()
		m.err = errors.Join(errorOr(err, closeErr), m.release())
		return
	}
	// The cutover is on disk, so it is completed even if Close has been called.
	native, err := m.cutOver()
	if err != nil {
		m.err = fmt.Errorf("failed to start Raft after the cutover from etcd: %w", err)
		return
	}
	m.native.Store(native)
	close(m.switched)
	m.notifyLeaderChanged()
	m.supervise(native)
	m.err = native.Close()
}

// supervise relays the events of the follower or the replica until it stops or Close is called.
func (m *migratingMember) supervise(current commonMember) {
	for ready := current.Ready(); ; {
		_, changed := current.LeaderChanged()
		m.notifyLeaderChanged() // after subscribing, so that no change is missed
		for waiting := true; waiting; {
			select {
			case <-changed:
				waiting = false
			case <-ready:
				ready = nil
				m.markReady()
			case <-current.Done():
				return
			case <-m.stop:
				return
			}
		}
	}
}

func (m *migratingMember) notifyLeaderChanged() {
	close(*m.changed.Swap(new(make(chan struct{}))))
}

// current returns the follower until the switch, and the replica from then on.
func (m *migratingMember) current() commonMember {
	if n := m.native.Load(); n != nil {
		return n
	}
	return m.follower
}

// retryAfterCutover calls retry once the replica has opened, if err shows that the follower did not
// apply a request because of the cutover. Otherwise it returns err.
func (m *migratingMember) retryAfterCutover(
	ctx context.Context, err error, retry func() error,
) error {
	if !errors.Is(err, etcdfollow.ErrCutOver) {
		return err
	}
	select {
	case <-m.switched:
		return retry()
	case <-m.done:
		return replica.ErrStopped
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", replica.ErrNotSent, context.Cause(ctx))
	}
}

// Submit implements member. Before the cutover, requests must use follower.propose instead.
func (m *migratingMember) Submit(command []byte) (replica.Proposal, error) {
	if n := m.native.Load(); n != nil {
		return n.Submit(command)
	}
	return replica.Proposal{}, afterCutover("a request that is specific to Kvorum")
}

// BeginRead implements member. The caller must fall back to Read after etcdfollow.ErrCutOver.
func (m *migratingMember) BeginRead() (*replica.Reading, error) { return m.current().BeginRead() }

// BeginReadIndex implements member. Before the cutover, it also waits for the index to be applied.
func (m *migratingMember) BeginReadIndex() (*replica.Reading, error) {
	if n := m.native.Load(); n != nil {
		return n.BeginReadIndex()
	}
	return m.follower.BeginRead()
}

// do calls f with the current member, and again with the replica if the cutover interrupted f.
func (m *migratingMember) do(ctx context.Context, f func(commonMember) error) error {
	return m.retryAfterCutover(ctx, f(m.current()), func() error { return f(m.current()) })
}

func (m *migratingMember) Read(ctx context.Context) (index group.Index, err error) {
	err = m.do(ctx, func(c commonMember) (err error) {
		index, err = c.Read(ctx)
		return err
	})
	return index, err
}

func (m *migratingMember) Progress(ctx context.Context) (all []core.Progress, err error) {
	err = m.do(ctx, func(c commonMember) (err error) {
		all, err = c.Progress(ctx)
		return err
	})
	return all, err
}

func (m *migratingMember) TransferLeadership(ctx context.Context, to group.MemberID) error {
	return m.do(ctx, func(c commonMember) error { return c.TransferLeadership(ctx, to) })
}

func (m *migratingMember) Flush(ctx context.Context) error {
	return m.do(ctx, func(c commonMember) error { return c.Flush(ctx) })
}

func (m *migratingMember) Reconfigure(
	ctx context.Context, r replica.Reconfiguration,
) (result any, err error) {
	if n := m.native.Load(); n != nil {
		return n.Reconfigure(ctx, r)
	}
	change, err := etcdChange(r, m.follower.Status().Config)
	if err != nil {
		return nil, err
	}
	err = m.retryAfterCutover(ctx, m.follower.ProposeChange(ctx, change), func() (err error) {
		result, err = m.Reconfigure(ctx, r)
		return err
	})
	return result, err
}

// Leadership implements member. The cutover counts as a failover, so that requests that require a
// leader wait for it.
func (m *migratingMember) Leadership() core.Status {
	n := m.native.Load()
	if n == nil {
		return m.follower.Leadership()
	}
	now := n.Leadership()
	if now.Leader == 0 && !m.elected.Load() {
		now.FailingOver = true
	}
	return now
}

func (m *migratingMember) LeaderChanged() (group.MemberID, <-chan struct{}) {
	changed := *m.changed.Load() // subscribe first, so that the switch is not missed
	if n := m.native.Load(); n != nil {
		return n.LeaderChanged()
	}
	return m.follower.Leadership().Leader, changed
}

func (m *migratingMember) Status() replica.Status       { return m.current().Status() }
func (m *migratingMember) LogStatus() replica.LogStatus { return m.current().LogStatus() }

func (m *migratingMember) Committed(first group.Index, maxBytes uint64) ([]*raftpb.Entry, error) {
	if n := m.native.Load(); n != nil {
		return n.Committed(first, maxBytes)
	}
	return nil, afterCutover("reading the Raft log")
}

// KeepLog implements member. Only the archiver calls it, and that starts after the cutover.
func (m *migratingMember) KeepLog(first group.Index) {
	if n := m.native.Load(); n != nil {
		n.KeepLog(first)
	}
}

// HandleRemoved implements member. The replica's transport can call it just before the switch.
func (m *migratingMember) HandleRemoved(by group.MemberID) {
	select {
	case <-m.switched:
		m.native.Load().HandleRemoved(by)
	case <-m.done:
	}
}

// Conn implements peers.
func (m *migratingMember) Conn(id group.MemberID) (grpc.ClientConnInterface, error) {
	if n := m.native.Load(); n != nil {
		return n.Conn(id)
	}
	return m.etcd.Conn(id)
}

// PeerStatus implements peerStatuses.
func (m *migratingMember) PeerStatus(id group.MemberID) transport.PeerStatus {
	if n := m.native.Load(); n != nil {
		return n.PeerStatus(id)
	}
	return m.etcd.PeerStatus(id)
}

func (m *migratingMember) Ready() <-chan struct{} { return m.ready }
func (m *migratingMember) Done() <-chan struct{}  { return m.done }

func (m *migratingMember) Err() error {
	select {
	case <-m.done:
		return m.err
	default:
		return nil
	}
}

func (m *migratingMember) Close() error {
	m.requestStop()
	<-m.done
	return m.err
}
