package host

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/health"

	"github.com/kvorum/kvorum/internal/api/portmux"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/durable"
	"github.com/kvorum/kvorum/internal/util/logqueue"
	"github.com/kvorum/kvorum/internal/util/retry"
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
	clientTLS      func() *tls.Config // nil without TLS
	health         *health.Server
	servers        servers
	leaderNotifier leaderNotifier
	metrics        *metrics
	availability   availability
	caughtUp       atomic.Bool // has applied every write acknowledged before Open
	changes        changeNotifier
	announced      announcements
	contacts       contacts
	clock          groupClock
	conflict       atomic.Pointer[divergence] // set while no majority of the voters agrees

	// mu serializes the start of the replica and guards identity.
	mu       sync.Mutex
	identity datadir.Identity
	invited  []Peer // the members at the time this one was invited
	started  chan struct{}
	// Written before started is closed.
	replica   *replica.Member
	state     machine
	transport *transport.GRPC
	addresses *addressBook
	witness   *witnessctl.Controller
	recorder  *archive.Recorder // nil without an archive
	replayEnd Index             // last entry of the Raft log at the start
	// markedDiverged is set if the data directory has divergedFile.
	markedDiverged bool

	// bootstrapped is set if this process created the Raft group. secondGroup is set if that was a
	// mistake: an existing group already lists a member at this address, so this member stops.
	bootstrapped bool
	secondGroup  atomic.Bool
	// agreedFounders is identity.InitialState, readable without mu.
	agreedFounders atomic.Pointer[string]
	leftBehind     leftBehind
	// initialData is the fingerprint of the data with which this member would found a group.
	initialData atomic.Pointer[string]

	ctx    context.Context // canceled by Close or when the replica stops
	cancel context.CancelFunc
	// resign permanently stops Config.WhileLeader.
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
		if err != nil && cfg.Listener != nil {
			_ = cfg.Listener.Close()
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
		leaderNotifier: newLeaderNotifier(),
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	var leading context.Context
	leading, m.resign = context.WithCancel(m.ctx)
	m.metrics = newMetrics(m)
	m.availability.set(true)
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
	m.running.Go(m.runAvailability)
	m.running.Go(func() { m.runWhileLeader(leading) })
	go m.runShutdown()
	return m, nil
}

func (m *Member) open() error {
	serverTLS, err := m.loadTLS()
	if err != nil {
		return err
	}
	if err := m.openDirectory(); err != nil {
		return err
	}
	if err := m.prepareData(); err != nil {
		return err
	}
	m.initialData.Store(new(""))
	if m.expectedMembers() > 1 && !m.identity.Complete && !m.cfg.SkipDivergenceCheck {
		m.initialData.Store(new(initialDataFingerprint(m.cfg.State)))
	}
	listener := m.cfg.Listener
	if listener == nil {
		if listener, err = net.Listen("tcp", m.cfg.Listen); err != nil {
			return fmt.Errorf("%w: choose a different --address, or set the listen address with "+
				"--listen",
				err)
		}
	}
	m.port = portmux.Split(listener, portmux.Config{
		TLS: serverTLS, Mark: peerMark,
		Rejected: func(conn *tls.Conn, err error) {
			m.cfg.Logger.Warn("rejected connection", "remote-addr", conn.RemoteAddr().String(),
				"error", err)
		},
	})
	switch {
	case m.identity.Complete:
		err = m.start(nil)
	case m.cfg.Bootstrap:
		err = m.bootstrap()
	case len(m.cfg.Join) > 0:
		m.running.Add(1)
		go m.runJoin()
	default:
		m.cfg.Logger.Info("waiting to be added to a group", "id", m.cfg.ID,
			"address", m.cfg.Address,
			"how", "kvorum raftadmin MEMBER add_voter "+m.cfg.ID+" "+m.cfg.Address)
	}
	if err != nil {
		return err
	}
	return m.serve()
}

func (m *Member) loadTLS() (*tls.Config, error) {
	o := m.cfg.TLS.options(m.cfg.Logger)
	if !o.HasCertificate() {
		if o.TrustedCAFile != "" {
			return nil, errors.New("a trusted CA is set, but this member has no certificate: set " +
				"--cert-file and --key-file")
		}
		return nil, nil
	}
	var err error
	if m.clientTLS, err = o.Client(); err != nil {
		return nil, err
	}
	m.clientTLS = m.cfg.TLS.requirePeer(m.clientTLS)
	o.PreferHTTP1 = m.cfg.HTTPHandlers != nil // gRPC clients offer only HTTP/2
	return o.Server()
}

// openDirectory locks the member's data directory, and generates a member ID on the first start.
func (m *Member) openDirectory() error {
	var err error
	if err := durable.MakeDir(m.cfg.FS, m.cfg.DataDir); err != nil {
		return fmt.Errorf("--raft_data_dir: %w", err)
	}
	m.dir, err = datadir.Open(m.cfg.FS, m.cfg.FS.PathJoin(m.cfg.DataDir, m.cfg.ID))
	if err != nil {
		return &flagError{err}
	}
	m.cfg.FS = m.dir.Pin()
	m.identity, err = m.dir.Read()
	if errors.Is(err, os.ErrNotExist) {
		m.identity = datadir.Identity{Name: m.cfg.ID, Member: MemberID(randomID())}
		err = m.dir.Write(m.identity)
	}
	switch {
	case err != nil:
		return &flagError{fmt.Errorf("%s: %w", m.dir.Path(), err)}
	case m.identity.Removed && m.identity.InitialState == secondGroupMark:
		return m.secondGroupError()
	case m.identity.Removed:
		return fmt.Errorf("%w: to add it again, delete %s and restart it", ErrRemoved,
			m.dir.Path())
	case m.identity.Name != m.cfg.ID:
		return fmt.Errorf("%s belongs to member %q, not %q", m.dir.Path(), m.identity.Name,
			m.cfg.ID)
	}
	m.id = m.identity.Member
	m.agreedFounders.Store(new(m.identity.InitialState))
	return nil
}

// randomID returns a random non-zero ID.
func randomID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:]) | 1
}

func (m *Member) bootstrap() error {
	if m.identity.Cluster == 0 { // otherwise an interrupted start has already chosen one
		m.identity.Cluster = randomID()
		if err := m.dir.Write(m.identity); err != nil {
			return err
		}
	}
	m.cfg.Logger.Info("bootstrapping a new group", "id", m.cfg.ID)
	m.bootstrapped = true
	return m.start(&memberTable{
		Peers:       []Peer{{Name: m.cfg.ID, ID: m.id, Address: m.cfg.Address}},
		lastSession: firstSession(m.identity.Cluster),
		versions:    m.firstVersions(),
	})
}

// start opens the replica of a member that has a group. first is the initial member table when
// bootstrapping, and nil otherwise. It is called once, with mu held or before the member is shared.
func (m *Member) start(first *memberTable) error {
	if m.identity.Complete {
		if err := checkPresent(m.cfg.FS, m.dir.StatePath()); err != nil {
			return err
		}
	}
	state, err := m.cfg.State.open(m.cfg.FS, m.dir.StatePath(), first, m.cfg.Logger)
	if err != nil {
		return err
	}
	m.state = state
	state.records().notifier = &m.changes
	state.records().locate = m.locateDivergence
	m.configureChecks(state)
	if err := m.checkNotCopy(); err != nil {
		return errors.Join(err, state.Close())
	}
	if err := m.haltIfDiverged(); err != nil {
		return errors.Join(err, state.Close())
	}
	m.addresses, m.witness = newAddressBook(m), m.newWitnessController()
	memory := m.cfg.memoryLimits()
	m.transport = transport.NewGRPC(transport.Config{
		Self: m.id, Cluster: m.identity.Cluster, Listeners: []net.Listener{m.peerListener()},
		ClientTLS: m.clientTLS, Admit: m.admitAndLearn, Refused: m.handleRejection,
		Began:   m.ownSupport().encode,
		Strayed: m.handleForeignPeer, Name: m.cfg.ID, NameOf: m.nameOf,
		Address: m.cfg.Address, Register: m.registerPeerServices,
		QueueBytes: int(min(memory.queueBytes, transport.DefaultQueueBytes)),
		StateSends: memory.snapshotSends,
		Logger:     m.cfg.Logger, Dial: m.dialPeer, Advice: transport.Advice{
			OtherCluster: "another group has a member on record at this address; this ends when " +
				"that member starts at its new address: if it is gone, remove it from its group",
			OtherMember: "the group has a different member on record at this address; this ends " +
				"when that member starts at its new address or is replaced: if it is gone, " +
				"remove it",
		},
	})
	for _, p := range m.invited {
		m.addresses.learn(p.ID, p.Address)
	}
	state.records().watchMembers(m.addresses.update)
	r, err := replica.Open(replica.Config{
		ID: m.id, Cluster: m.identity.Cluster, FS: m.cfg.FS, Dir: m.dir.LogPath(),
		Create: !m.identity.Complete, StateMachine: state, Transport: m.transport,
		TickInterval: m.cfg.TickInterval, ElectionTicks: m.cfg.ElectionTicks,
		HeartbeatTicks: m.cfg.HeartbeatTicks, Limits: m.cfg.replicaLimits(), Logger: m.cfg.Logger,
		Pipelining: func() bool { return state.records().features().Level >= 1 },
		Witness:    m.witness.Store,
		StallTicks: -1, // runAvailability also checks the successor
	})
	if err != nil {
		return err
	}
	m.replica, m.replayEnd = r, r.LogStatus().Last
	if !m.identity.Complete {
		m.identity.Complete = true
		if err := m.dir.Write(m.identity); err != nil {
			return errors.Join(err, r.Close())
		}
	}
	m.startArchiver(r)
	close(m.started)
	m.changes.notify() // Applied and ReadStale did not show earlier changes
	m.running.Add(3)
	go m.runLeaderWatch()
	go m.runAnnounce()
	go m.runLearnerManager()
	m.running.Go(m.runCheckpoints)
	m.running.Go(m.runUpgrades)
	m.running.Go(m.runClockChecks)
	if m.cfg.WitnessProvider != nil {
		m.running.Go(func() { m.witness.Run(m.ctx) })
	}
	m.running.Go(m.runPeerSearch)
	m.running.Go(m.runAddressUpdates)
	if m.hasMoved() {
		m.running.Go(m.runAddressAnnouncements)
	}
	return nil
}

func (m *Member) urls(address string) []string {
	if m.clientTLS != nil {
		return []string{"https://" + address}
	}
	return []string{"http://" + address}
}

// peerMark is the prefix of connections that carry Raft traffic. Neither HTTP nor TLS starts with a
// zero byte.
const peerMark = "\x00kvorum-peer\n"

func (m *Member) dialPeer(ctx context.Context, address string) (net.Conn, error) {
	conn, err := m.cfg.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write([]byte(peerMark)); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// admit decides whether to accept a peer's handshake.
func (m *Member) admit(g transport.Greeting) error {
	b := m.state.records().members()
	if _, known := b.find(g.From); known {
		return nil
	}
	pos := m.state.Position()
	if len(b.Peers) == 0 || pos.Config.Contains(g.From) {
		return nil // the table is incomplete, but the group ID matched
	}
	for _, id := range b.Removed {
		if id != g.From {
			continue
		}
		if m.state.DurableIndex() < pos.ConfigIndex {
			// a power loss could still undo the removal, and the peer's vote would be needed
			return nil
		}
		return fmt.Errorf("%w: member %s was removed from the group", transport.ErrRemoved, id)
	}
	return fmt.Errorf("%w: member %s is not in this member's view of the group",
		transport.ErrNotYet, g.From)
}

// handleRejection handles a peer's rejection of this member.
func (m *Member) handleRejection(by MemberID, err error) {
	if errors.Is(err, transport.ErrRefused) {
		m.checkLeftBehind(by)
	}
	if !errors.Is(err, transport.ErrRemoved) {
		return
	}
	go func() { // asynchronous: it can close the transport, which is our caller
		if r, err := m.await(m.ctx); err == nil {
			r.HandleRemoved(by)
		}
	}()
}

// secondGroupMark is stored in the data directory of a member that bootstrapped a second group. The
// text must not change.
const secondGroupMark = "beside another group"

// handleForeignPeer is called when a member of another group connects. If this member has just
// bootstrapped a group and is still alone in it, it has probably lost its data directory. It stops,
// because clients would otherwise alternate between the two groups.
func (m *Member) handleForeignPeer() {
	if m.bootstrapped && len(m.state.records().members().Peers) == 1 {
		m.secondGroup.Store(true)
		m.cancel()
	}
}

func (m *Member) secondGroupError() error {
	return fmt.Errorf("%w: if this member lost its data, delete %s and restart it without "+
		"--raft_bootstrap and with --join and the addresses of the other members; to create a "+
		"new group instead, stop the old group's members first, and delete that directory too",
		ErrSecondGroup,
		m.dir.Path())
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
			m.awaitOwnAddress(ctx)
			m.caughtUp.Store(true)
		case m.ctx.Err() != nil || errors.Is(err, replica.ErrStopped):
			return m.stoppedError(err)
		case errors.Is(err, ErrDiverged), errors.Is(err, ErrVersion):
			return err
		case !retry.For(ctx, pollInterval): // Config.Limits can fail a read before ctx is done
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
			return m.state.records().checkServing()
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
	return slices.ContainsFunc(m.Members(), func(p Peer) bool { return p.ID == m.id && p.Promote })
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
		wg.Go(func() { m.state.watchdog().runWatchdog(watching) })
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
		err := m.haltReason(m.replica.Close())
		if m.secondGroup.Load() {
			err, m.identity.InitialState = m.secondGroupError(), secondGroupMark
		}
		m.err = m.leftBehind.or(err)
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

// Members returns this member's view of the group's members, sorted by ID. It is nil until the
// member has a group.
func (m *Member) Members() []Peer {
	if m.replicaOrNil() == nil {
		return nil
	}
	_, out := m.table()
	return out
}

// table returns the members and the index of their configuration.
func (m *Member) table() (Index, []Peer) {
	for {
		pos := m.state.Position()
		b := m.state.records().members()
		if m.state.Position().ConfigIndex != pos.ConfigIndex {
			continue
		}
		out := make([]Peer, 0, len(b.Peers))
		for _, p := range b.Peers {
			p.Learner = !pos.Config.IsVoter(p.ID)
			out = append(out, p)
		}
		return pos.ConfigIndex, out
	}
}
