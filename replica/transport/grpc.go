package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/util/logqueue"
	"github.com/kvorum/kvorum/replica/group"
)

// Advice holds the remedies appended to the error that both sides log when a peer connects to this
// address but expects a different cluster or member. Empty fields select generic texts.
type Advice struct {
	// OtherCluster is used for a cluster ID mismatch, and OtherMember for a member ID mismatch
	// within the same cluster.
	OtherCluster, OtherMember string
}

const (
	adviceOtherCluster = "check that both members are configured for the same cluster (for " +
		"kvorum serve, --initial-cluster and --initial-cluster-token)"
	adviceOtherMember = "this is expected while a member is replaced at the same address; " +
		"otherwise check the peer URLs configured for each member"
)

// Config configures a gRPC transport.
type Config struct {
	Self    group.MemberID
	Cluster uint64
	// Listeners accept connections from peers and are closed by the transport. With no listeners,
	// the transport makes only outgoing connections.
	Listeners []net.Listener
	// Port, if set, replaces Listeners with a port that the members of several groups share.
	Port *SharedPort
	// IdleTicks, if greater than 1, slows the member's clock by this factor while its group has no
	// writes and misses no heartbeat. It has no effect without Port. The member must send a
	// heartbeat at every tick, and its election timeout must exceed IdleTicks by a few ticks.
	IdleTicks int
	// ClientTLS returns the TLS configuration for dialing an https or unixs peer URL. It may be nil
	// if there are no such URLs. For incoming TLS, wrap the Listeners.
	ClientTLS func() *tls.Config
	// WrapTLS, if set, is called with each dialed connection after its TLS handshake, and returns
	// the connection to use. It may close that connection later, for example once the peer's
	// certificate has been revoked. The transport then dials again.
	WrapTLS func(net.Conn, tls.ConnectionState) net.Conn
	// Disk identifies this member's storage, so that peers can detect that it was replaced. Knows
	// returns the log index of the latest configuration change known to this member, and the
	// lineage ID of that configuration. Both are optional and are sent to peers in the handshake.
	Disk  string
	Knows func() (decision group.Index, lineage string)
	// Began, if set, returns an application-defined fingerprint of the group's initial state, or ""
	// if it is unknown. All members of a group must have the same fingerprint.
	Began func() string
	// Level, if not 0, is sent in the handshake. It is the highest feature level that this member
	// supports; the application defines its meaning.
	Level uint64
	// Address, if set, is sent in the handshake, so that peers learn where this member is
	// reachable after it has moved. The application defines its form.
	Address string
	// Admit, if set, decides whether to accept a peer. It is called for every incoming stream and
	// RPC, and again for every message frame. An error that wraps ErrRemoved, ErrWiped,
	// ErrLeftBehind or ErrNotYet is reported to the peer with its own status code.
	Admit func(Greeting) error
	// DiskOf, if set, returns the Disk on record for another member, or "" if it is unknown. The
	// value is sent in the handshake and passed to that member's Sought, which may reject the
	// connection by returning an error. This lets a member that has lost its data find out from any
	// incoming connection, even if it knows no peers to dial.
	DiskOf func(id group.MemberID) string
	Sought func(by group.MemberID, disk string) error
	// Refused, if set, is called when a peer rejects this member. It must not block.
	Refused func(by group.MemberID, err error)
	// Strayed, if set, is called when a member of another cluster tries to connect. It must not
	// block.
	Strayed func()
	// Name and NameOf, if set, give the names of this member and of its peers. Strayed is not
	// called
	// for a peer that expects a member with another name, whose address has merely been reused.
	Name   string
	NameOf func(id group.MemberID) string
	// Advice customizes the remedies in ID mismatch errors.
	Advice Advice
	// QueueMessages and QueueBytes limit the send queue of each peer. Zero selects the default.
	QueueMessages int
	QueueBytes    int
	Logger        *slog.Logger
	// Register, if set, adds application services to the peer port. Their callers pass the same
	// admission checks as the transport's own streams.
	Register func(grpc.ServiceRegistrar)
	// Dial, if set, replaces the default dialer for TCP connections.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Random returns a number in [0, 1) for jittering the reconnect backoff. It must be safe for
	// concurrent use. Nil means math/rand/v2.
	Random func() float64
	// StateRate returns the current limit, in bytes per second, on all outgoing snapshots combined,
	// given the number of transfers in progress. A result of 0 or less means unlimited. It is
	// called concurrently, before each 64 KiB chunk. Nil means DefaultStateRate.
	StateRate func(states int) int64
	// SnapshotBytes, if set, estimates the size of a snapshot that starts now. It is used only to
	// report progress.
	SnapshotBytes func() int64
	// StateSends limits the number of concurrent outgoing snapshots. Further transfers wait. Zero
	// means DefaultStateSends.
	StateSends int
	// StateSent, if set, is called with the duration and result of every outgoing snapshot
	// transfer.
	StateSent func(to group.MemberID, took time.Duration, err error)
}

// Greeting is the handshake that a peer sends: its ID and the values of its Config.Disk and
// Config.Knows.
type Greeting struct {
	From    group.MemberID
	Disk    string
	Knows   group.Index
	Lineage string
	// Began is the result of the peer's Config.Began, or "" if that is not set.
	Began string
	// Level is the peer's Config.Level.
	Level uint64
	// Address is the peer's Config.Address.
	Address string
	// Again is set when an admitted peer is rechecked for a new frame, since it may have been
	// removed in the meantime. Only From is valid in that case.
	Again bool
}

// GRPC is a Transport over gRPC.
type GRPC struct {
	cfg     Config
	server  *grpc.Server
	handler Handler
	// histories is handler, if it implements HistoryHandler. RPCs can precede Start.
	histories atomic.Pointer[HistoryHandler]

	ctx     context.Context // canceled by Close
	cancel  context.CancelCauseFunc
	running sync.WaitGroup

	boot        uint64        // random; distinguishes this process from earlier ones
	snapshotSeq atomic.Uint64 // number of the latest outgoing snapshot
	sendSlots   chan struct{} // semaphore for outgoing snapshots
	limiter     rateLimiter   // shared by all outgoing snapshots
	incoming    incomingSnapshot
	detector    detector
	pace        *pace // nil unless Config.IdleTicks applies

	mu       sync.Mutex
	peers    map[group.MemberID]*peer
	received map[group.MemberID]uint64 // bytes received from each peer
	started  bool
	closed   bool
}

// NewGRPC returns a gRPC transport. Call Start to begin sending and receiving.
func NewGRPC(cfg Config) *GRPC {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	cfg.Logger = logqueue.Wrap(cfg.Logger) // a blocked log output must not stop reconnections
	cfg.QueueMessages = cmp.Or(cfg.QueueMessages, DefaultQueueMessages)
	cfg.QueueBytes = cmp.Or(cfg.QueueBytes, DefaultQueueBytes)
	if cfg.Random == nil {
		cfg.Random = rand.Float64
	}
	if cfg.StateRate == nil {
		cfg.StateRate = func(int) int64 { return DefaultStateRate }
	}
	cfg.StateSends = cmp.Or(cfg.StateSends, DefaultStateSends)
	t := &GRPC{
		cfg: cfg, peers: make(map[group.MemberID]*peer), received: make(map[group.MemberID]uint64),
		boot: rand.Uint64(), sendSlots: make(chan struct{}, cfg.StateSends),
	}
	t.detector = detector{self: t, peers: make(map[group.MemberID]*liveness)}
	if cfg.Port != nil && cfg.IdleTicks > 1 {
		t.pace = &pace{factor: cfg.IdleTicks}
	}
	t.limiter.perSecond = func() int64 { return cfg.StateRate(len(t.sendSlots)) }
	t.ctx, t.cancel = context.WithCancelCause(context.Background())
	return t
}

// The peer service has two streams. See frame.go and snapshot_frame.go for their frames.
var (
	messagesStream = grpc.StreamDesc{StreamName: "Messages", ClientStreams: true,
		Handler: func(srv any, s grpc.ServerStream) error { return srv.(*GRPC).serveMessages(s) }}
	snapshotStream = grpc.StreamDesc{StreamName: "State", ClientStreams: true, ServerStreams: true,
		Handler: func(srv any, s grpc.ServerStream) error { return srv.(*GRPC).serveSnapshot(s) }}
	peerService = grpc.ServiceDesc{
		ServiceName: serviceName, HandlerType: (*any)(nil),
		Streams: []grpc.StreamDesc{messagesStream, snapshotStream},
	}
)

const (
	serviceName     = "kvorum.replica.v1.Peer"
	protocolVersion = "1"
)

// Start implements Transport.
func (t *GRPC) Start(h Handler) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return ErrClosed
	}
	t.handler, t.started = h, true
	if histories, ok := h.(HistoryHandler); ok {
		t.histories.Store(&histories)
	}
	switch {
	case t.cfg.Port == nil:
		t.listen()
	case len(t.cfg.Listeners) > 0:
		return errors.New("both Listeners and Port are set: pass the listeners to Port.Serve")
	default:
		if err := t.cfg.Port.attach(t); err != nil {
			return err
		}
	}
	for _, p := range t.peers {
		t.running.Add(1)
		go p.runPeer()
	}
	return nil
}

func serverOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ForceServerCodecV2(rawCodec{}), experimental.BufferPool(framePool),
		grpc.WaitForHandlers(true), // the Handler must not be called after Close
		grpc.MaxRecvMsgSize(maxFrameBytes),
		grpc.InitialWindowSize(4 << 20), grpc.InitialConnWindowSize(16 << 20),
		grpc.ConnectionTimeout(dialDeadline),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			Time: keepAliveTime, Timeout: keepAliveTimeout,
		}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime: keepAliveTime / 2, PermitWithoutStream: true,
		}),
	}
}

func (t *GRPC) registerServices(r grpc.ServiceRegistrar) {
	r.RegisterService(&peerService, t)
	if t.cfg.Register != nil {
		t.cfg.Register(r)
	}
}

// listen serves Config.Listeners.
func (t *GRPC) listen() {
	t.server = grpc.NewServer(append(serverOptions(),
		grpc.UnaryInterceptor(t.checkCall), grpc.StreamInterceptor(t.checkStream))...)
	t.registerServices(t.server)
	for _, l := range t.cfg.Listeners {
		t.running.Add(1)
		go func() {
			defer t.running.Done()
			if err := t.server.Serve(l); err != nil && !errors.Is(err, grpc.ErrServerStopped) &&
				!errors.Is(err, net.ErrClosed) {
				t.cfg.Logger.Warn("peer listener failed", "address", l.Addr().String(),
					"error", err)
			}
		}()
	}
}

// Close implements Transport.
func (t *GRPC) Close() error {
	defer logqueue.Flush(t.cfg.Logger)
	t.mu.Lock()
	if t.closed {
		t.mu.Unlock()
		return nil
	}
	t.closed = true
	t.detector.close()
	if t.cfg.Port != nil {
		t.cfg.Port.detach(t)
	}
	t.cancel(ErrClosed)
	for _, p := range t.peers {
		p.cancel(ErrClosed)
		p.closeRPCConn(nil)
	}
	server := t.server
	t.mu.Unlock()
	if server != nil {
		server.Stop()
	} else {
		for _, l := range t.cfg.Listeners {
			_ = l.Close()
		}
	}
	t.running.Wait()
	return nil
}

// SetPeer implements Transport.
func (t *GRPC) SetPeer(id group.MemberID, urls []string) {
	if id == t.cfg.Self {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	if p := t.peers[id]; p != nil {
		p.setURLs(urls)
		return
	}
	p := newPeer(t, id, urls)
	t.peers[id] = p
	if t.started {
		t.running.Add(1)
		go p.runPeer()
	}
}

// RemovePeer implements Transport.
func (t *GRPC) RemovePeer(id group.MemberID) {
	if id == t.cfg.Self {
		t.requestRecheck(firstRecheckDelay)
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.peers[id]; p != nil {
		// Let the queue drain first. It may hold the message from which the peer learns that its
		// removal is committed.
		time.AfterFunc(removedLinger, func() {
			p.cancel(errors.New("peer was removed"))
			p.closeRPCConn(nil) // an existing peerConn may have redialed
		})
		p.closeRPCConn(nil)
		delete(t.peers, id)
	}
}

func (t *GRPC) peer(id group.MemberID) *peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.peers[id]
}

// Send implements Transport.
func (t *GRPC) Send(to group.MemberID, msgs []*raftpb.Message) {
	t.pace.observe(to, msgs, true)
	if p := t.peer(to); p != nil {
		p.enqueue(msgs)
		return
	}
	t.handler.PeerUnreachable(to)
}

// PeerStatus implements Transport.
func (t *GRPC) PeerStatus(id group.MemberID) PeerStatus {
	t.mu.Lock()
	p, received := t.peers[id], t.received[id]
	t.mu.Unlock()
	if p == nil {
		return PeerStatus{ReceivedBytes: received}
	}
	s := p.status()
	s.ReceivedBytes = received
	return s
}

func (t *GRPC) countReceived(from group.MemberID, n int) {
	t.mu.Lock()
	t.received[from] += uint64(n)
	t.mu.Unlock()
}

// header returns the handshake metadata for a stream or RPC to the given member.
func (t *GRPC) header(to group.MemberID) metadata.MD {
	md := metadata.Pairs(
		"kvorum-version", protocolVersion,
		"kvorum-cluster", strconv.FormatUint(t.cfg.Cluster, 16),
		"kvorum-from", t.cfg.Self.String(),
		"kvorum-to", to.String(),
		"kvorum-boot", strconv.FormatUint(t.boot, 16),
	)
	if t.cfg.Disk != "" {
		md.Set("kvorum-disk", t.cfg.Disk)
	}
	if t.cfg.Knows != nil {
		decision, lineage := t.cfg.Knows()
		md.Set("kvorum-knows", strconv.FormatUint(uint64(decision), 10))
		if lineage != "" {
			md.Set("kvorum-lineage", lineage)
		}
	}
	if t.cfg.Began != nil {
		if began := t.cfg.Began(); began != "" {
			md.Set("kvorum-began", began)
		}
	}
	if t.cfg.Level != 0 {
		md.Set("kvorum-level", strconv.FormatUint(t.cfg.Level, 10))
	}
	// The suffix -bin allows any bytes in a value.
	if t.cfg.Address != "" {
		md.Set("kvorum-address-bin", t.cfg.Address)
	}
	if h := t.histories.Load(); h != nil {
		md.Set(historyKey, string((*h).History()))
	}
	if t.cfg.NameOf != nil {
		md.Set("kvorum-to-name-bin", t.cfg.NameOf(to))
	}
	if t.cfg.DiskOf != nil {
		if disk := t.cfg.DiskOf(to); disk != "" {
			md.Set("kvorum-to-disk", disk)
		}
	}
	return md
}

// handshake validates the metadata of an incoming stream or RPC and returns the sender's ID.
func (t *GRPC) handshake(ctx context.Context) (group.MemberID, error) {
	md, _ := metadata.FromIncomingContext(ctx)
	get := func(key string) string {
		if v := md.Get(key); len(v) == 1 {
			return v[0]
		}
		return ""
	}
	from, err := group.ParseMemberID(get("kvorum-from"))
	refuse := func(format string, args ...any) (group.MemberID, error) {
		why := fmt.Sprintf(format, args...)
		t.cfg.Logger.Warn("rejected connection on peer endpoint", "from", get("kvorum-from"),
			"reason", why)
		return 0, status.Error(codes.FailedPrecondition, why)
	}
	if v := get("kvorum-version"); v != protocolVersion {
		return refuse("protocol version mismatch: the peer uses %q, this member uses %q; run the "+
			"same version on all members", v,
			protocolVersion)
	}
	if err != nil {
		return refuse("peer sent an invalid member ID: %v", err)
	}
	if want := strconv.FormatUint(t.cfg.Cluster, 16); get("kvorum-cluster") != want {
		name := get("kvorum-to-name-bin")
		if t.cfg.Strayed != nil && (name == "" || t.cfg.Name == "" || name == t.cfg.Name) {
			t.cfg.Strayed()
		}
		return refuse("cluster ID mismatch: the peer is in cluster %s, this member is in cluster "+
			"%s: %s", get("kvorum-cluster"), want,
			cmp.Or(t.cfg.Advice.OtherCluster, adviceOtherCluster))
	}
	if to := get("kvorum-to"); to != t.cfg.Self.String() {
		return refuse("member ID mismatch: the peer expected member %s, but this is member %s: %s",
			to, t.cfg.Self,
			cmp.Or(t.cfg.Advice.OtherMember, adviceOtherMember))
	}
	if from == t.cfg.Self {
		return refuse("duplicate member ID %s: two running members have the same ID", from)
	}
	conflict := t.checkHistory(from, get(historyKey), get("kvorum-lineage"))
	if disk := get("kvorum-to-disk"); disk != "" && t.cfg.Sought != nil {
		if err := t.cfg.Sought(from, disk); err != nil && conflict == nil {
			return refuse("%v", err)
		}
	}
	if conflict != nil { // the Handler has logged it
		return 0, status.Error(codes.FailedPrecondition, conflict.Error())
	}
	knows, _ := strconv.ParseUint(get("kvorum-knows"), 10, 64)
	supported, _ := strconv.ParseUint(get("kvorum-level"), 10, 64)
	if err := t.admit(Greeting{
		From: from, Disk: get("kvorum-disk"), Knows: group.Index(knows),
		Lineage: get("kvorum-lineage"), Began: get("kvorum-began"),
		Address: get("kvorum-address-bin"), Level: supported,
	}); err != nil {
		level := slog.LevelWarn
		if status.Code(err) == codes.PermissionDenied {
			level = slog.LevelInfo // expected: this is how a member learns of its removal
		}
		if status.Code(err) != codes.Unavailable { // Unavailable is temporary, and the peer retries
			t.cfg.Logger.Log(ctx, level, "rejected connection on peer endpoint",
				"from", from.String(), "reason", status.Convert(err).Message())
		}
		return 0, err
	}
	return from, nil
}

// historyKey is the metadata key of the sender's history.
const historyKey = "kvorum-history-bin"

// checkHistory rejects a peer with a conflicting history. It precedes Config.Admit, whose verdicts,
// such as ErrWiped, are meaningless to a member of another history. The exception is a fork that an
// operator has forced, which Config.Admit reports as ErrLeftBehind.
func (t *GRPC) checkHistory(from group.MemberID, history, lineage string) error {
	h := t.histories.Load()
	if h == nil || history == "" {
		return nil
	}
	related, err := (*h).CheckHistory(from, []byte(history))
	if err != nil && related && t.cfg.Knows != nil {
		if _, own := t.cfg.Knows(); own != lineage {
			return nil
		}
	}
	return err
}

// admit calls Config.Admit and encodes its error as a gRPC status. decodeRejection is the inverse.
func (t *GRPC) admit(g Greeting) error {
	if t.cfg.Admit == nil {
		return nil
	}
	err := t.cfg.Admit(g)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrNotYet):
		return status.Error(codes.Unavailable, err.Error())
	case errors.Is(err, ErrRemoved):
		return status.Error(codes.PermissionDenied, err.Error())
	case errors.Is(err, ErrWiped):
		return status.Error(codes.DataLoss, err.Error())
	case errors.Is(err, ErrLeftBehind):
		return status.Error(codes.NotFound, err.Error())
	}
	return status.Error(codes.FailedPrecondition, err.Error())
}

func (t *GRPC) serveMessages(s grpc.ServerStream) error {
	from, err := t.handshake(s.Context())
	if err != nil {
		return err
	}
	if h := t.histories.Load(); h != nil {
		for _, history := range metadata.ValueFromIncomingContext(s.Context(), historyKey) {
			(*h).PeerAdmitted(from, []byte(history))
		}
	}
	live := t.detector.track(from)
	defer t.detector.release(live)
	t.detector.accepted(live,
		strings.Join(metadata.ValueFromIncomingContext(s.Context(), "kvorum-boot"), ","))
	defer t.detector.disconnected(live)
	if err := s.SendHeader(nil); err != nil { // signals that the stream was accepted
		return err
	}
	for {
		frame, err := receive(s)
		if err != nil {
			return err
		}
		msgs, err := decodeFrame(frame.ReadOnlyData())
		size := frame.Len()
		frame.Free()
		if err != nil {
			t.cfg.Logger.Warn("rejected connection on peer endpoint", "from", from.String(),
				"error", err)
			return status.Error(codes.InvalidArgument, err.Error())
		}
		t.countReceived(from, size)
		// The peer may have been removed since the handshake.
		if err := t.admit(Greeting{From: from, Again: true}); err != nil {
			return err
		}
		t.pace.observe(from, msgs, false)
		t.handler.HandleMessages(from, msgs)
	}
}

func callOptions() grpc.DialOption {
	return grpc.WithDefaultCallOptions(grpc.ForceCodecV2(rawCodec{}),
		grpc.MaxCallRecvMsgSize(1<<20), grpc.MaxCallSendMsgSize(math.MaxInt32))
}

// backoff returns the delay before retry n, counting from 1. The base delay doubles from backoffMin
// to backoffMax. jitter, in [0, 1), scales it to between 50% and 100%, so that members do not
// reconnect in lockstep.
func backoff(n int, jitter float64) time.Duration {
	pause := min(backoffMin<<min(n-1, 16), backoffMax)
	return pause/2 + time.Duration(jitter*float64(pause/2))
}
