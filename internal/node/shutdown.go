package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/api/etcd"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// transferTimeout limits the leadership transfer during shutdown. drainDeadline is the time
	// from the start of the shutdown until the remaining clients are disconnected.
	transferTimeout = 600 * time.Millisecond
	drainDeadline   = 1100 * time.Millisecond
	// While requests can still complete, a deadline is extended in steps of extensionStep, by up to
	// maxExtension. The total stays below the 10 s that the systemd unit and Docker allow.
	extensionStep = 250 * time.Millisecond
	maxExtension  = 5 * time.Second
	// removalPollInterval is how often a member checks whether an announced removal is applied.
	removalPollInterval = 2 * time.Millisecond
)

// transferLeadership transfers leadership if this member is the leader. A failure is harmless, and
// is expected when the whole cluster is being stopped. Any remaining members elect a new leader.
func (n *Node) transferLeadership(ctx context.Context) {
	// If the successor is being stopped too, it exits before it has continued the archive.
	n.backup.FlushBriefly()
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	if err := n.member.Cluster.HandOver(ctx); err != nil {
		n.cfg.Server.Logger.Info("failed to transfer leadership; the remaining members will "+
			"elect a leader", "error", err)
	}
}

// shutdown transfers leadership and stops the servers and the member.
func (n *Node) shutdown() error {
	began, term := time.Now(), n.member.Local.Leadership().Term
	n.extended.Store(true) // on an overloaded host, StopMax can pass before the drain's deadline
	n.member.BeginShutdown()
	n.servers.services.Stop()
	leader, _ := n.member.Local.LeaderChanged()
	n.transferLeadership(context.Background())
	n.drainClients(max(drainDeadline-time.Since(began), drainDeadline-transferTimeout), term)
	if leader != n.member.Local.ID() { // it may have been elected in the meantime
		n.transferLeadership(context.Background())
	}
	n.servers.close()
	return n.member.Close()
}

// drainClients disconnects the clients. A slow client has until the timeout, but a request does not
// fail only because the cluster is slow. term is the one in which the shutdown began.
func (n *Node) drainClients(timeout time.Duration, term group.Term) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		n.servers.stopClients(timeout + 2*maxExtension)
		n.servers.writes.Wait(ctx)
	}()
	extended := false
	inTime := awaitExtended(drained, timeout, func() bool {
		n.servers.grpc.RefuseCalls() // no call may start after the check
		busy := n.servers.writes.IsExecuting() || n.servers.grpc.IsExecuting(etcd.OutlastsRedirect)
		busy = busy && n.observeQuorum(term).mayCommit()
		if busy && !extended {
			n.cfg.Server.Logger.Info("extending the shutdown to complete in-flight requests")
			extended = true
		}
		return busy
	})
	n.servers.grpc.AwaitFlush()
	n.extended.Store(extended)
	if !inTime {
		n.cfg.Server.Logger.Warn("timed out draining in-flight requests; canceling them")
		cancel()
		n.servers.grpc.Stop()
		<-drained
	}
}

// closePortsOnceRemoved stops accepting clients if this member applies its own removal within the
// period. The member keeps running until its peers have confirmed the removal, but can serve
// nothing. A proxy tries another member only if its connection is refused, not if it is closed.
func (n *Node) closePortsOnceRemoved(ctx context.Context, period time.Duration) {
	if !wait.IsClosed(n.member.Ready()) {
		return // a new member may not have applied its own addition yet
	}
	ctx, cancel := context.WithTimeout(ctx, period)
	defer cancel()
	for m := n.member.Local; m.MemberTable().Config.Contains(m.ID()); {
		if wait.IsClosed(n.member.Done()) || !wait.For(ctx, removalPollInterval) {
			return
		}
	}
	n.servers.closeClientPorts()
}

// quorumView is a stopping member's view of its cluster.
type quorumView struct {
	config    group.Configuration
	connected []group.MemberID // includes this member
	// newTerm is set if an election has begun during the shutdown. Peers that hang may still be
	// connected, but pre-vote then keeps the term from rising.
	newTerm, hasLeader bool
}

func (n *Node) observeQuorum(since group.Term) quorumView {
	m := n.member.Local
	v := quorumView{
		config: m.MemberTable().Config, connected: []group.MemberID{m.ID()},
		hasLeader: m.HasLeader(), newTerm: m.Leadership().Term > since,
	}
	for _, peer := range m.PeerStatuses() {
		if peer.Active() {
			v.connected = append(v.connected, peer.ID)
		}
	}
	return v
}

// mayCommit reports whether requests can still complete. They can during an election, which the
// member's own leadership transfer causes. A witness has no connection, but a leader that needs it
// and cannot use it steps down.
func (v quorumView) mayCommit() bool {
	if v.hasLeader {
		return v.config.IsQuorum(append(v.connected, v.config.Witness)...)
	}
	return v.newTerm && v.config.IsQuorum(v.connected...)
}

// withMachine calls stop, and stops the logical clusters at the same time. Giving up after StopMax
// is safe, because the Raft logs on disk hold everything that a restart needs.
func (n *Node) withMachine(stop func() error) error {
	var err error
	var closing sync.WaitGroup
	var tenants atomic.Bool // set while they stop; they apply their own deadlines
	tenants.Store(n.machine.HasTenants())
	closing.Go(func() {
		n.machine.Close()
		tenants.Store(false)
	})
	done := make(chan struct{})
	go func() {
		defer close(done)
		err = stop()
		closing.Wait()
	}()
	busy := func() bool { return tenants.Load() || n.extended.Load() }
	if n.cfg.StopMax > 0 && !awaitExtended(done, n.cfg.StopMax, busy) {
		n.cfg.Server.Logger.Warn("graceful shutdown timed out; exiting (acknowledged writes are "+
			"safe in the Raft log)", "after", n.cfg.StopMax)
		return nil
	}
	<-done
	return err
}

// awaitExtended reports whether done is closed in time. If busy holds after the timeout, the wait
// continues until one step after busy has ceased to hold, so that the last responses can be sent.
func awaitExtended(done <-chan struct{}, timeout time.Duration, busy func() bool) bool {
	wasBusy := false
	for range 1 + maxExtension/extensionStep {
		if wait.Within(timeout, done) {
			return true
		}
		isBusy := busy()
		if !isBusy && !wasBusy {
			break
		}
		timeout, wasBusy = extensionStep, isBusy
	}
	return false
}
