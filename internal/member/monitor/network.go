package monitor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// pingInterval is both the interval and the timeout of pings to each peer.
	pingInterval = 4 * time.Second
	pingService  = "kvorum.server.v1.Ping"
	// connectReport is the kind of report for CheckInbound. Its query is the caller's ID.
	connectReport = "connect"
)

// Network watches the links to a member's peers. It pings them, and a member of the root also
// probes them. Its methods are safe for concurrent use.
type Network struct {
	*Sources
	Reports *peerrpc.Reports
	Prober  netutil.Prober
	// Enabled starts the periodic pings and probes.
	Enabled bool
	// SharedSurvey, if set, replaces Survey with that of the member that probes the same links.
	SharedSurvey func(context.Context) LossyLinks

	tasks  *supervisor.Supervisor
	leader leaderCheck

	mu     sync.Mutex
	peers  map[group.MemberID]*peerState
	survey *survey // the latest one, or nil
}

// peerState is guarded by Network.mu.
type peerState struct {
	// sampling is set while a task pings and probes the peer.
	sampling bool
	// roundTrip is the duration of the latest successful ping, and pinged when the peer sent one.
	roundTrip time.Duration
	pinged    time.Time
	delay     linkDelay
	link      link
}

// Register adds the ping service to the peer port. It responds before the member has started.
func (n *Network) Register(r grpc.ServiceRegistrar) {
	r.RegisterService(&grpc.ServiceDesc{
		ServiceName: pingService, HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{{MethodName: "Ping", Handler: n.handlePing}},
	}, nil)
}

func (n *Network) handlePing(
	_ any, ctx context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor,
) (any, error) {
	header := func(key string) uint64 {
		text := cmp.Or(metadata.ValueFromIncomingContext(ctx, key)...)
		value, _ := strconv.ParseUint(text, 16, 64) // 0 is no valid ID
		return value
	}
	n.mu.Lock()
	peer := n.peers[group.MemberID(header("kvorum-from"))]
	if peer != nil && header("kvorum-cluster") == n.Local.ClusterID() {
		peer.pinged = time.Now()
	}
	n.mu.Unlock()
	req := &emptypb.Empty{}
	return req, decode(req)
}

// Start is the Network's supervisor.Component.
func (n *Network) Start(tasks *supervisor.Supervisor) {
	n.tasks = tasks
	running, cancel := context.WithCancel(context.Background())
	tasks.BeforeStop(cancel) // a stop waits for the reports
	n.Reports.ServeReport(connectReport, func(query []byte) (any, error) {
		return n.connectTo(running, string(query))
	})
	n.Reports.ServeReport(lossyReport, func([]byte) (any, error) {
		return n.findLossyPeers(running), nil
	})
	if n.Enabled {
		n.goSampling(tasks, func(context.Context) { n.startRound() })
	}
}

// pingWhileActive is called every pingInterval while the member has requests. A member that shares
// its machine otherwise pings too rarely to explain their latency.
func (n *Network) pingWhileActive() {
	if n.Enabled && n.Local.Policy.SharesMachine {
		n.startRound()
	}
}

// startRound samples each peer in a task of its own, so that a silent one delays no other.
func (n *Network) startRound() {
	members := n.Local.Members()
	n.mu.Lock()
	defer n.mu.Unlock()
	current := make(map[group.MemberID]*peerState, len(members))
	for _, m := range members {
		if m.ID == n.Local.ID() {
			continue
		}
		peer := n.peers[m.ID]
		if peer == nil {
			peer = new(peerState)
		}
		current[m.ID] = peer
		if !peer.sampling {
			peer.sampling = true
			n.tasks.Go(func(ctx context.Context) { n.sample(ctx, m, peer) })
		}
	}
	n.peers = current
}

func (n *Network) sample(ctx context.Context, m store.Member, peer *peerState) {
	took, responded := n.ping(ctx, m.ID)
	n.mu.Lock()
	l, pinged, delay := peer.link, peer.pinged, peer.delay
	if responded {
		peer.roundTrip = took
	}
	n.mu.Unlock()
	if responded {
		n.Local.Observer.RoundTrip(m.ID, took)
	}

	status := n.Local.Transport.PeerStatus(m.ID)
	s := linkSample{
		connection: connection{status.Active(), status.Disconnects}, pinged: pinged,
		// etcd has no pings, but its streams have heartbeats.
		responded: responded || (n.Local.Etcd() != nil && status.Active()),
	}
	if !n.Local.Policy.SharesMachine && l.needsProbe(s.connection, time.Now()) {
		s.probe = n.Prober.Probe(ctx, m.PeerURLs...)
		s.probed = time.Now()
		before := l.problem
		l.record(s)
		n.logNewProblem(m, before, l.problem)
	}
	if responded {
		delay = n.measureDelay(ctx, m.ID, delay, took)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	peer.link, peer.delay, peer.sampling = l, delay, false
}

func (n *Network) ping(ctx context.Context, id group.MemberID) (took time.Duration, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, pingInterval)
	defer cancel()
	began := time.Now()
	if n.Local.Invoke(ctx, id, "/"+pingService+"/Ping", &emptypb.Empty{}, &emptypb.Empty{}) != nil {
		return 0, false
	}
	return time.Since(began), true
}

func (n *Network) logNewProblem(m store.Member, before, now health.Link) {
	log := func(message string, args ...any) {
		n.Local.Logger.With("peer", m.ID.String(), "peer-name", m.Name).Warn(message, args...)
	}
	switch now.Fault {
	case before.Fault, "":
	case health.LargePacketsLost:
		log("large packets to peer are lost; check the MTU of the network")
	default:
		log("peer is running, but new connections to it fail; check the firewall",
			"error", now.Error)
	}
	if before.ClockOffset == 0 && now.ClockOffset != 0 {
		log("peer's clock differs from the local clock; check the time synchronization",
			"clock-drift", now.ClockOffset.Round(time.Second).String())
	}
}

// roundTrip returns the latest round-trip time to a peer, or 0 if the peer has never responded.
func (n *Network) roundTrip(id group.MemberID) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	if peer := n.peers[id]; peer != nil {
		return peer.roundTrip
	}
	return 0
}

// Fault returns the health.Link.Fault that the latest probe of a peer has found.
func (n *Network) Fault(id group.MemberID) health.Code {
	n.mu.Lock()
	defer n.mu.Unlock()
	if peer := n.peers[id]; peer != nil {
		return peer.link.problem.Fault
	}
	return ""
}

// LosesLargePackets reports whether the latest probe of a peer has found that.
func (n *Network) LosesLargePackets(id group.MemberID) bool {
	return n.Fault(id) == health.LargePacketsLost
}

// problems returns the links that have a problem, sorted by peer.
func (n *Network) problems() (all []health.Link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(n.peers)) {
		if problem := n.peers[id].link.problem; problem != (health.Link{}) {
			problem.Peer = id.String()
			all = append(all, problem)
		}
	}
	return all
}

// CheckInbound returns an error if a peer that is connected to this member could not connect again
// after a restart. A firewall often keeps the connections that were open before its rules changed.
func (n *Network) CheckInbound(ctx context.Context, from store.Member) error {
	if n.Local.Etcd() != nil { // members cannot query each other before the cutover
		return nil
	}
	report, err := n.Reports.Call(ctx, from.ID, connectReport, n.Local.ID().String())
	if err != nil { // the first call after a peer's restart can use a stale connection
		report, err = n.Reports.Call(ctx, from.ID, connectReport, n.Local.ID().String())
	}
	var problem string
	if err := cmp.Or(err, json.Unmarshal(report, &problem)); err != nil {
		return fmt.Errorf("%s did not test a new connection to this member: %w", from.Name, err)
	}
	if problem != "" {
		return fmt.Errorf("a new connection from %s failed: %s: open this member's peer port in "+
			`the firewalls, and test it with "kvorum check network" on %[1]s`, from.Name, problem)
	}
	return nil
}

// connectTo implements connectReport. It returns why a new connection to a peer has failed, or "".
// A peer to which there is no connection now loses nothing by a restart.
func (n *Network) connectTo(ctx context.Context, peer string) (problem string, _ error) {
	id, err := group.ParseMemberID(peer)
	if err != nil {
		return "", err
	}
	m, found := n.Local.LookUp(id)
	if !found || !n.Local.Connected(id) {
		return "", nil
	}
	if r := n.Prober.Probe(ctx, m.PeerURLs...); r.Err != nil {
		return r.Err.Error(), nil
	}
	return "", nil
}
