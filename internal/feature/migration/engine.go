package migration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/transport"
)

// FollowerEngine is a member in etcd's protocol; see Follower. After it has stopped for the
// cutover, requests that were not applied fail with ErrCutOver.
type FollowerEngine interface {
	engine.Common
	// Submit proposes a request. If term is not 0, the request is applied only if this member is
	// the leader of that term.
	Submit(req *pb.InternalRaftRequest, term group.Term) (engine.Proposal, error)
	ProposeChange(ctx context.Context, change *raftpb.ConfChange) error
}

// NativeEngine is a replica with its transport.
type NativeEngine struct {
	engine.Engine
	engine.Peers
	engine.PeerStatuses
}

// Engine is the engine.Engine of a server that started as a follower of an etcd leader. It passes
// each call to the follower until the cutover, and to the replica from then on. A server that
// starts in any other way uses its replica directly. Its methods are safe for concurrent use.
//
//	following             cutting over                 native
//	follower runs    ->   follower has stopped    ->   replica runs
//	                      requests wait for switched
type Engine struct {
	cfg EngineConfig
	// native is set when the replica has opened, and switched is closed right after that.
	native   atomic.Pointer[NativeEngine]
	switched chan struct{}
	// settled is closed after switched, or after done if the replica never opens.
	settled chan struct{}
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

// EngineConfig connects an Engine to its server.
type EngineConfig struct {
	Follower FollowerEngine
	// Etcd reaches the other members before the cutover.
	Etcd interface {
		engine.Peers
		engine.PeerStatuses
	}
	// Operations is the result of Engine.Etcd before the cutover.
	Operations engine.Etcd
	// Exactly one of CutOver and Release is called, after the follower has stopped. CutOver opens
	// the replica. Both take ownership of the store and the peer listeners.
	CutOver func() (*NativeEngine, error)
	Release func() error
}

// NewEngine returns an Engine on which Run must be called.
func NewEngine(cfg EngineConfig) *Engine {
	e := &Engine{
		cfg: cfg, switched: make(chan struct{}), ready: make(chan struct{}),
		settled: make(chan struct{}), stop: make(chan struct{}), done: make(chan struct{}),
	}
	e.changed.Store(new(make(chan struct{})))
	e.markReady = sync.OnceFunc(func() { close(e.ready) })
	e.requestStop = sync.OnceFunc(func() { close(e.stop) })
	return e
}

// Run supervises the follower and then the replica, until the member stops.
func (e *Engine) Run() {
	settle := sync.OnceFunc(func() { close(e.settled) })
	defer settle()
	defer close(e.done)
	e.supervise(e.cfg.Follower)
	closeErr := e.cfg.Follower.Close()
	if err := e.cfg.Follower.Err(); !errors.Is(err, ErrCutOver) {
		e.notifyLeaderChanged()
		e.err = errors.Join(cmp.Or(err, closeErr), e.cfg.Release())
		return
	}
	// The cutover is on disk, so it is completed even if Close has been called.
	native, err := e.cfg.CutOver()
	if err != nil {
		e.err = fmt.Errorf("failed to start Raft after the cutover from etcd: %w", err)
		return
	}
	e.native.Store(native)
	close(e.switched)
	settle()
	e.notifyLeaderChanged()
	e.supervise(native)
	e.err = native.Close()
}

// supervise relays the events of the follower or the replica until it stops or Close is called.
func (e *Engine) supervise(current engine.Common) {
	for ready := current.Ready(); ; {
		_, changed := current.LeaderChanged()
		e.notifyLeaderChanged() // after subscribing, so that no change is missed
		for waiting := true; waiting; {
			select {
			case <-changed:
				waiting = false
			case <-ready:
				ready = nil
				e.markReady()
			case <-current.Done():
				return
			case <-e.stop:
				return
			}
		}
	}
}

func (e *Engine) notifyLeaderChanged() {
	close(*e.changed.Swap(new(make(chan struct{}))))
}

// current returns the follower until the switch, and the replica from then on.
func (e *Engine) current() engine.Common {
	if n := e.native.Load(); n != nil {
		return n
	}
	return e.cfg.Follower
}

// Etcd implements engine.Engine.
func (e *Engine) Etcd() engine.Etcd {
	if e.native.Load() != nil {
		return nil
	}
	return e.cfg.Operations
}

// AwaitCutover implements engine.Engine.
func (e *Engine) AwaitCutover(ctx context.Context) bool {
	return wait.On(ctx, e.switched)
}

// retryAfterCutover calls retry once the replica has opened, if err shows that the follower did not
// apply a request because of the cutover. Otherwise it returns err.
func (e *Engine) retryAfterCutover(ctx context.Context, err error, retry func() error) error {
	if !errors.Is(err, ErrCutOver) {
		return err
	}
	if !wait.On(ctx, e.settled) {
		return fmt.Errorf("%w: %w", replica.ErrNotSent, context.Cause(ctx))
	}
	if e.native.Load() == nil {
		return replica.ErrStopped
	}
	return retry()
}

// Submit implements engine.Engine. Before the cutover, it proposes the command in etcd's format.
func (e *Engine) Submit(command []byte, storage *replica.Proposal) (engine.Proposal, error) {
	if n := e.native.Load(); n != nil {
		return n.Submit(command, storage)
	}
	req, err := etcdRequest(command)
	if err != nil {
		return nil, err
	}
	p, err := e.cfg.Follower.Submit(req, 0)
	if errors.Is(err, ErrCutOver) {
		return deferredProposal{e}, nil
	}
	return p, err
}

// deferredProposal is a command that arrived during the cutover. It ends with
// ErrCutOver once the replica has opened, so that the caller submits it again.
type deferredProposal struct{ engine *Engine }

func (p deferredProposal) Done() <-chan struct{} { return p.engine.settled }

func (p deferredProposal) Result() (any, error) {
	if p.engine.native.Load() == nil {
		return nil, replica.ErrStopped
	}
	return nil, ErrCutOver
}

func (deferredProposal) GiveUp(cause error) (any, error) {
	return nil, fmt.Errorf("%w: %w", replica.ErrNotSent, cause)
}

// BeginRead implements engine.Engine. After engine.ErrReplaced, the caller must use Read.
func (e *Engine) BeginRead() (*replica.Reading, error) { return e.current().BeginRead() }

// BeginReadIndex implements engine.Engine. Before the cutover, it also waits for the index to be
// applied.
func (e *Engine) BeginReadIndex() (*replica.Reading, error) {
	if n := e.native.Load(); n != nil {
		return n.BeginReadIndex()
	}
	return e.cfg.Follower.BeginRead()
}

// do calls f with the current member, and again with the replica if the cutover interrupted f.
func (e *Engine) do(ctx context.Context, f func(engine.Common) error) error {
	return e.retryAfterCutover(ctx, f(e.current()), func() error { return f(e.current()) })
}

// Read implements engine.Engine.
func (e *Engine) Read(ctx context.Context) (index group.Index, err error) {
	err = e.do(ctx, func(c engine.Common) (err error) {
		index, err = c.Read(ctx)
		return err
	})
	return index, err
}

// Progress implements engine.Engine.
func (e *Engine) Progress(ctx context.Context) (all []core.Progress, err error) {
	err = e.do(ctx, func(c engine.Common) (err error) {
		all, err = c.Progress(ctx)
		return err
	})
	return all, err
}

// TransferLeadership implements engine.Engine.
func (e *Engine) TransferLeadership(ctx context.Context, to group.MemberID) error {
	return e.do(ctx, func(c engine.Common) error { return c.TransferLeadership(ctx, to) })
}

// Flush implements engine.Engine.
func (e *Engine) Flush(ctx context.Context) error {
	return e.do(ctx, func(c engine.Common) error { return c.Flush(ctx) })
}

// Reconfigure implements engine.Engine.
func (e *Engine) Reconfigure(
	ctx context.Context, r replica.Reconfiguration,
) (result any, err error) {
	if n := e.native.Load(); n != nil {
		return n.Reconfigure(ctx, r)
	}
	change, err := etcdChange(r, e.cfg.Follower.Status().Config)
	if err != nil {
		return nil, err
	}
	err = e.retryAfterCutover(ctx, e.cfg.Follower.ProposeChange(ctx, change), func() (err error) {
		result, err = e.Reconfigure(ctx, r)
		return err
	})
	return result, err
}

// Leadership implements engine.Engine. The cutover counts as a failover, so that requests that
// require a leader wait for it.
func (e *Engine) Leadership() core.Status {
	n := e.native.Load()
	if n == nil {
		return e.cfg.Follower.Leadership()
	}
	now := n.Leadership()
	if now.Leader == 0 && !e.elected.Load() {
		now.FailingOver = true
	}
	return now
}

// LeaderChanged implements engine.Engine.
func (e *Engine) LeaderChanged() (group.MemberID, <-chan struct{}) {
	changed := *e.changed.Load() // subscribe first, so that the switch is not missed
	if n := e.native.Load(); n != nil {
		return n.LeaderChanged()
	}
	return e.cfg.Follower.Leadership().Leader, changed
}

// Status implements engine.Engine.
func (e *Engine) Status() replica.Status { return e.current().Status() }

// LogStatus implements engine.Engine.
func (e *Engine) LogStatus() replica.LogStatus { return e.current().LogStatus() }

// Replayed implements engine.Engine.
func (e *Engine) Replayed() <-chan struct{} { return e.current().Replayed() }

// VisitUnconfirmed implements engine.Engine.
func (e *Engine) VisitUnconfirmed(visit func(*raftpb.Entry)) error {
	return e.current().VisitUnconfirmed(visit)
}

// Committed implements engine.Engine.
func (e *Engine) Committed(first group.Index, maxBytes uint64) ([]*raftpb.Entry, error) {
	if n := e.native.Load(); n != nil {
		return n.Committed(first, maxBytes)
	}
	return nil, engine.AfterCutover("reading the Raft log")
}

// KeepLog implements engine.Engine. Only the archiver calls it, after the cutover.
func (e *Engine) KeepLog(first group.Index) {
	if n := e.native.Load(); n != nil {
		n.KeepLog(first)
	}
}

// HandleRemoved implements engine.Engine. The replica's transport can call it just before the
// switch.
func (e *Engine) HandleRemoved(by group.MemberID) {
	select {
	case <-e.switched:
		e.native.Load().HandleRemoved(by)
	case <-e.done:
	}
}

// Conn implements engine.Peers.
func (e *Engine) Conn(id group.MemberID) (grpc.ClientConnInterface, error) {
	if n := e.native.Load(); n != nil {
		return n.Conn(id)
	}
	return e.cfg.Etcd.Conn(id)
}

// PeerStatus implements engine.PeerStatuses.
func (e *Engine) PeerStatus(id group.MemberID) transport.PeerStatus {
	if n := e.native.Load(); n != nil {
		return n.PeerStatus(id)
	}
	return e.cfg.Etcd.PeerStatus(id)
}

// Ready implements engine.Engine.
func (e *Engine) Ready() <-chan struct{} { return e.ready }

// Done implements engine.Engine.
func (e *Engine) Done() <-chan struct{} { return e.done }

// Err implements engine.Engine.
func (e *Engine) Err() error {
	if wait.IsClosed(e.done) {
		return e.err
	}
	return nil
}

// Close implements engine.Engine.
func (e *Engine) Close() error {
	e.requestStop()
	<-e.done
	return e.err
}
