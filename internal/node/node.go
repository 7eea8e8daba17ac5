package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/feature/backup"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/handshake"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/telemetry/diagnostics"
	"github.com/kvorum/kvorum/internal/telemetry/metrics"
	"github.com/kvorum/kvorum/internal/util/buildinfo"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// Node is a running member with its listeners and API servers. Its methods are safe for concurrent
// use.
type Node struct {
	cfg     Config
	member  *member.Server
	backup  *backup.Archiver // nil without an archive
	servers *servers
	// machine runs the logical clusters.
	machine tenants
	// stop signals runNode to shut down.
	stop  context.CancelFunc
	ready chan struct{}
	done  chan struct{}
	// redirected receives the period of a redirection, which precedes this member's removal.
	redirected chan time.Duration
	// extended is set while clients are drained, and stays set if their requests needed more time.
	extended atomic.Bool
	// err is the reason why the node stopped on its own, and closeErr is the error from the
	// shutdown. Both are valid once done is closed.
	err, closeErr error
}

// Open starts a node. It blocks while a member without data finds its cluster, or while a member
// with data loads it, and returns ctx.Err() if ctx is canceled during that time. ctx has no effect
// after Open returns.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	return Reopen(ctx, cfg, lifecycle.Failure{})
}

// Reopen is like Open, for a member whose previous run has failed. With Server.Autopilot, a member
// that cannot run on its data waits until the cluster has replaced it.
func Reopen(ctx context.Context, cfg Config, last lifecycle.Failure) (_ *Node, err error) {
	cfg = cfg.withDefaults()
	clientTLS, peerTLS, err := cfg.loadTLS(time.Now())
	if err == nil {
		err = cmp.Or(datadir.CheckNotHost(cfg.Server.FS, cfg.Server.DataDir),
			cfg.checkRestoredRevocations())
	}
	if err != nil {
		closeListeners(cfg.ClientListeners, cfg.PeerListeners)
		return nil, err
	}
	cfg.Server.Machine, cfg.Server.Next = cfg.describeMachine(clientTLS, peerTLS), cfg.next
	cfg.Server.Controller = cfg.Server.NewController()
	cfg.Server.Safeguards, cfg.Server.Archive = cfg.safeguards(), cfg.guardedArchive()
	cfg.startRevocations()
	defer func() {
		if err != nil {
			cfg.revocations.Close()
		}
	}()
	listeners, err := listen(&cfg, clientTLS, peerTLS)
	if err != nil {
		return nil, err
	}
	machine, err := openMachine(&cfg, clientTLS, errors.Is(last.Err, handshake.ErrLeftBehind))
	if err != nil {
		listeners.close()
		closeListeners(listeners.peer)
		return nil, err
	}
	gate := newPeerGate(&cfg, clientTLS, peerTLS, machine)
	listeners.peerGate = gate
	peers, logicalPeers := listeners.split(machine)
	peers, logicalPeers = gate.guard(peers), gate.guard(logicalPeers)
	cfg.Server.PeerListeners = peers
	machine.Start(logicalPeers) // logical clusters serve while this member waits for its cluster
	if cfg.Server, err = prepareMember(ctx, cfg, listeners, machine, last); err != nil {
		machine.Close()
		listeners.close()
		closeListeners(listeners.peer)
		return nil, cmp.Or(ctx.Err(), err)
	}
	gate.addConfigured(&cfg.Server)
	n, err := start(ctx, cfg, listeners, machine, rootFeatures(&cfg, machine))
	if err != nil {
		machine.Close()
	}
	return n, err
}

// start opens a member that has found its cluster, and serves it on the listeners, which it closes
// if it fails.
func start(
	ctx context.Context, cfg Config, listeners *listeners, machine tenants,
	features []member.Feature,
) (*Node, error) {
	cfg.Program.Version, cfg.Server.Version = buildinfo.Version, buildinfo.Version
	meter := metrics.New(cfg.Program)
	diag := diagnostics.New(meter)
	cfg.Server.Observer = diag
	history := startLoadProgress(listeners, cfg.Server.Logger)
	cfg.Server.Store.OnLoadProgress = history.callback(ctx)
	cfg.Server.DecideCorrupt = decideCorrupt(cfg.Server.Logger)
	server, archiver, err := openMember(&cfg, features)
	history.end()
	if err != nil {
		listeners.close()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, cfg.withAdvice(openError(cfg.Server.DataDir, err))
	}
	if err := cfg.writeMarker(server.Local.ClusterID()); err != nil {
		listeners.close()
		return nil, errors.Join(err, server.Close())
	}
	n := &Node{
		cfg: cfg, member: server, backup: archiver, machine: machine, ready: make(chan struct{}),
		done: make(chan struct{}), redirected: make(chan time.Duration, 1),
	}
	machine.Attach(server, archiver)
	if listeners.peerGate != nil {
		listeners.peerGate.member.Store(server)
	}
	running, stop := context.WithCancel(context.Background())
	n.stop = stop
	n.servers, err = startServers(&cfg, server, machine, listeners, meter, diag, stop)
	if err != nil {
		stop()
		listeners.close()
		return nil, errors.Join(err, server.Close())
	}
	server.Cluster.ServeRedirects(func(ctx context.Context, period time.Duration) {
		n.servers.grpc.Redirect(ctx, period, etcd.OutlastsRedirect)
		n.servers.guards.removal.Close(ctx, period)
		select {
		case n.redirected <- period:
		default:
		}
	})
	go n.runNode(running)
	return n, nil
}

// Ready returns a channel that is closed once the member is ready to serve: a leader is known, and
// the member has every write that was acknowledged before it started.
func (n *Node) Ready() <-chan struct{} { return n.ready }

// Done returns a channel that is closed once the node has stopped, whether through Close, through a
// RaftAdmin Shutdown request, or on its own.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns the reason why the node stopped on its own, such as member.ErrRemoved. It returns nil
// while the node is running and after a requested shutdown.
func (n *Node) Err() error {
	if wait.IsClosed(n.done) {
		return n.cfg.withAdvice(n.err)
	}
	return nil
}

// Close shuts the node down gracefully: it transfers leadership, redirects clients, lets in-flight
// requests complete, and closes the member. Repeated calls return the same result.
func (n *Node) Close() error {
	n.stop()
	<-n.done
	return n.closeErr
}

// Local returns the core of the member.
func (n *Node) Local() *local.Member { return n.member.Local }

// ID returns the member ID.
func (n *Node) ID() uint64 { return uint64(n.member.Local.ID()) }

// Health assesses the cluster. It performs no authorization.
func (n *Node) Health(ctx context.Context) health.Report { return n.member.Monitor.Health(ctx) }

// ReleaseMemory makes the member free memory that it will not need soon.
func (n *Node) ReleaseMemory() { n.member.ReleaseCaches() }

// HasTenants reports whether the process also serves logical clusters.
func (n *Node) HasTenants() bool { return n.machine.HasTenants() }

// DialInside returns an in-process connection to the gRPC services.
func (n *Node) DialInside(ctx context.Context) (net.Conn, error) {
	return n.servers.inProcess.DialContext(ctx)
}

// runNode waits for a stop request or a failure, and then shuts the node down.
func (n *Node) runNode(ctx context.Context) {
	defer close(n.done)
	defer n.stop()
	defer n.cfg.revocations.Close()
	if n.cfg.tenant == "" { // a logical cluster never bootstraps from flags
		defer announce(n.member.Local.ClusterID(), n.ID())()
	}
	ready := n.servers.guards.join.Joined
	for {
		select {
		case <-ready:
			ready = nil
			// Scripts wait for this message, so it must follow the opening of the join gate.
			n.cfg.Server.Logger.Info("ready to serve client requests",
				"name", cmp.Or(n.cfg.Server.Name, member.DefaultName),
				"member-id", n.member.Local.ID().String())
			n.servers.logServing()
			if n.cfg.Server.AsEtcd {
				n.servers.logServingAsEtcd()
			}
			close(n.ready)
		case period := <-n.redirected:
			n.closePortsOnceRemoved(ctx, period)
		case <-ctx.Done():
			n.cfg.Server.Logger.Info("stopping", "name", n.cfg.Server.Name)
			if n.leave() {
				_ = n.withMachine(func() error { return nil })
			} else {
				n.closeErr = n.withMachine(n.shutdown)
			}
			return
		case n.err = <-n.servers.failed:
			n.closeErr = n.withMachine(n.shutdown)
			return
		case <-n.member.Done():
			_ = n.withMachine(func() error { n.servers.stopClients(0); return nil })
			n.servers.close()
			n.err = n.stopReason()
			err := n.member.Close()
			if !errors.Is(err, member.ErrRemoved) && !errors.As(n.err, new(*usage.Error)) &&
				!errors.Is(err, n.member.Err()) { // already in n.err
				n.closeErr = err
			}
			return
		}
	}
}

// stopReason returns the reason why the member stopped on its own, with a remedy.
func (n *Node) stopReason() error {
	err := n.member.Err()
	switch {
	case errors.Is(err, member.ErrRemoved):
		message := "this member has been removed from the cluster; exiting (its data directory " +
			"can be deleted)"
		if n.cfg.Removed != "" {
			message = n.cfg.Removed
		} else if n.machine.HasData() {
			message = "this member has been removed from the cluster; exiting (keep its data " +
				"directory, which has logical clusters, until all of them are healthy elsewhere)"
		}
		n.cfg.Server.Logger.Info(message, "name", n.cfg.Server.Name, "member-id",
			n.member.Local.ID().String(), "data-dir", n.cfg.Server.DataDir)
		return err
	case errors.Is(err, handshake.ErrLeftBehind), errors.Is(err, handshake.ErrInitialStateMismatch),
		errors.Is(err, handshake.ErrRehearsalOnOriginal):
		return &usage.Error{Err: err}
	case err == nil:
		err = errors.New("it was closed")
	}
	return fmt.Errorf("the member stopped: %w: check its data directory with \"kvorum inspect "+
		"%s\", and the other members with \"kvorum status\"", err, n.cfg.Server.DataDir)
}
