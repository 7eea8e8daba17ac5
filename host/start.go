package host

import (
	"errors"
	"fmt"
	"os"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/join"
	"github.com/kvorum/kvorum/host/internal/membership"
	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/host/internal/storage"
	"github.com/kvorum/kvorum/internal/raft/quorum"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
)

func (m *Member) open() error {
	serverTLS, clientTLS, err := m.loadTLS()
	if err != nil {
		return err
	}
	if err := m.openDirectory(); err != nil {
		return err
	}
	m.createComponents()
	if err := m.prepareData(); err != nil {
		return err
	}
	m.cfg.logIgnoredSettings() // the archive flags have been applied
	if m.cfg.expectedMembers() > 1 && !m.identity.Complete && !m.cfg.SkipDivergenceCheck {
		m.joiner.CompareInitialData()
	}
	if err := m.listen(serverTLS, clientTLS); err != nil {
		return err
	}
	switch {
	case m.identity.Complete:
		err = m.start(hoststate.Initial{})
	case m.cfg.Bootstrap:
		err = m.bootstrap()
	case len(m.cfg.Join) > 0:
		m.running.Go(func() { m.joiner.Run(m.checkNoEarlierGroup) })
	default:
		m.cfg.Logger.Info("waiting to be added to a group", "id", m.cfg.ID,
			"address", m.cfg.Address,
			"how", "kvorum raftadmin MEMBER add_voter "+m.cfg.ID+" "+m.cfg.Address)
	}
	if err != nil {
		return err
	}
	m.serve()
	return nil
}

// openDirectory locks the member's data directory, and generates a member ID on the first start.
func (m *Member) openDirectory() error {
	var err error
	if err := disk.MakeDir(m.cfg.FS, m.cfg.DataDir); err != nil {
		return fmt.Errorf("--raft_data_dir: %w", err)
	}
	path := m.cfg.FS.PathJoin(m.cfg.DataDir, m.cfg.ID)
	if err := datadir.CheckNotStore(m.cfg.FS, path); err != nil {
		return &flagError{err}
	}
	m.dir, err = datadir.Open(m.cfg.FS, path)
	if err != nil {
		return &flagError{err}
	}
	m.cfg.FS = m.dir.Pin()
	m.identity, err = m.dir.Read()
	if errors.Is(err, os.ErrNotExist) {
		m.identity = datadir.Identity{Name: m.cfg.ID, Member: MemberID(hoststate.RandomID())}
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
	return nil
}

func (m *Member) bootstrap() error {
	if err := m.checkNoEarlierGroup(); err != nil {
		return err
	}
	if m.identity.Cluster == 0 { // otherwise an interrupted start has already chosen one
		m.identity.Cluster = hoststate.RandomID()
		if err := m.dir.Write(m.identity); err != nil {
			return err
		}
	}
	m.cfg.Logger.Info("bootstrapping a new group", "id", m.cfg.ID)
	m.bootstrapped = true
	return m.start(hoststate.Initial{
		Group: m.identity.Cluster, Peers: []hoststate.Peer{m.self()},
		Versions: m.cfg.firstVersions(),
	})
}

// startFounder starts this member as one of the first voters of a group. If that fails, the member
// stops, as Open would have failed.
func (m *Member) startFounder(f join.Founders) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ctx.Err() != nil || m.replicaOrNil() != nil {
		return nil
	}
	text := f.Encode()
	m.identity.Cluster, m.identity.InitialState = f.GroupID(), text
	err := m.dir.Write(m.identity)
	if err == nil {
		m.joiner.Publish(text)
		m.cfg.Logger.Info("bootstrapping a new group", "id", m.cfg.ID, "members", f.Names())
		m.bootstrapped = len(f.Peers) == 1
		err = m.start(hoststate.Initial{
			Peers: f.Peers, Group: m.identity.Cluster,
			Versions: hoststate.Versions{Level: f.Level, Version: f.Version},
		})
	}
	if err != nil {
		m.err = fmt.Errorf("bootstrap a new group: %w", err)
		m.cancel()
	}
	return err
}

// accept joins the group that sent the invitation.
func (m *Member) accept(req *hostpb.InviteRequest) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.ctx.Err() != nil:
		return status.Error(codes.Unavailable, "this member is shutting down")
	case MemberID(req.GetId()) != m.id:
		return status.Errorf(codes.FailedPrecondition, "this is member %s, not %s", m.id,
			MemberID(req.GetId()))
	case req.GetCluster() == 0 || len(req.GetMembers()) == 0:
		return status.Error(codes.InvalidArgument, "the invitation has no group ID or no members")
	case m.identity.Cluster != 0 && m.identity.Cluster != req.GetCluster():
		return status.Error(codes.FailedPrecondition,
			"this member already belongs to another group")
	case m.replicaOrNil() != nil:
		if len(m.state.Members().Peers) == 0 { // restarted before its first snapshot
			for _, p := range req.GetMembers() {
				m.addresses.Learn(MemberID(p.GetId()), p.GetAddress())
			}
		}
		return nil
	}
	m.identity.Cluster, m.identity.Joined = req.GetCluster(), true
	if err := m.dir.Write(m.identity); err != nil {
		return err
	}
	m.invited = append(m.invited, req.GetMembers()...)
	m.cfg.Logger.Info("joined a group", "id", m.cfg.ID, "members", len(m.invited))
	return m.start(hoststate.Initial{})
}

// start opens the replica of a member that has a group. first is zero unless the member
// bootstraps it. It is called once, with mu held or before the member is shared.
func (m *Member) start(first hoststate.Initial) error {
	if m.identity.Complete {
		if err := storage.CheckPresent(m.cfg.FS, m.dir.StatePath()); err != nil {
			return err
		}
	}
	o := m.stateOptions()
	o.First, o.Host.Notifier = first, &m.changes
	o.AwaitReplay = m.awaitReplay
	o.Host.PeerTrail = func(id MemberID, checkpoint Index) []uint64 {
		return m.queryPeer(m.ctx, id, trailMethod, uint64(checkpoint))
	}
	state, err := m.cfg.State.open(o)
	if err != nil {
		return err
	}
	m.state = state
	if err := m.checkNotCopy(); err != nil {
		return errors.Join(err, state.Close())
	}
	if err := m.createGroupComponents(); err != nil {
		return errors.Join(err, state.Close())
	}
	for _, p := range m.invited {
		m.addresses.Learn(MemberID(p.GetId()), p.GetAddress())
	}
	state.Host().WatchMembers(m.addresses.Update)
	r, err := replica.Open(replica.Config{
		ID: m.id, Cluster: m.identity.Cluster, FS: m.cfg.FS, Dir: m.dir.LogPath(),
		Create: !m.identity.Complete, StateMachine: state, Transport: m.transport,
		TickInterval: m.cfg.TickInterval, ElectionTicks: m.cfg.ElectionTicks,
		HeartbeatTicks: m.cfg.HeartbeatTicks, Limits: m.cfg.replicaLimits(), Logger: m.cfg.Logger,
		Pipelining: func() bool { return state.Versions().Level >= 1 },
		Witness:    m.witness.Store,
		StallTicks: m.cfg.stallTicks(),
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
	m.membership = membership.NewManager(m.ctx, membership.Config{
		Self: m.self(), Group: m.identity.Cluster, State: state, Replica: r,
		Addresses: m.addresses, Client: &m.client, Witness: m.witness, Logger: m.cfg.Logger,
		Quorum: quorum.Checker{
			Ping: m.witness.Ping, Progress: r.Progress, ElectionTimeout: m.cfg.electionTimeout(),
			Name: m.nameOf,
		},
		StoppedError: func() error { return m.stoppedError(nil) },
	})
	m.startArchiver(r)
	close(m.started)
	m.changes.Notify() // Applied and ReadStale did not show earlier changes
	m.startTasks()
	return nil
}

// stateOptions returns the options for the state in the member's data directory.
func (m *Member) stateOptions() storage.Options {
	return storage.Options{
		FS: m.cfg.FS, Dir: m.dir.StatePath(), Logger: m.cfg.Logger,
		Host: hoststate.Options{
			SkipCheck: m.cfg.SkipDivergenceCheck, StopOnDivergence: true,
		},
	}
}

// runAnnounce records in the Raft log that the member has started, which is a precondition for its
// promotion.
func (m *Member) runAnnounce() {
	for {
		_, _, err := m.propose(m.ctx, hoststate.StartedCommand(), false)
		if err == nil || errors.Is(err, replica.ErrStopped) ||
			!wait.For(m.ctx, probe.PollInterval) {
			return
		}
	}
}
