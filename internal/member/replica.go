package member

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/member/snapshotrate"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/raftlog"
	"github.com/kvorum/kvorum/replica/transport"
)

// openEngine starts the member in Kvorum's protocol, and completes the identity of its directory.
func (s *Server) openEngine(have datadir.Identity, fresh bool, alone *replica.Alone) error {
	m, t, err := s.openReplica(s.cfg.PeerListeners, fresh, alone)
	if err != nil {
		return adviseSalvage(err)
	}
	s.Local.Engine, s.Local.Peers, s.Local.Transport = engine.Replica{Member: m}, t, t
	if fresh { // the Raft log has only now been created
		if err := s.renewPair(&have); err != nil {
			return errors.Join(err, m.Close())
		}
	}
	if !have.Complete || alone != nil {
		have.Complete = true
		if alone != nil {
			if s.extensions.AfterForcing != nil {
				s.extensions.AfterForcing()
			}
			have.ForceNew = datadir.ForceNewDone
		}
		if err := s.dir.Write(have); err != nil {
			return errors.Join(err, m.Close())
		}
	}
	return nil
}

// adviseSalvage completes the error of a corrupt Raft log, whose advice assumes that peers exist.
func adviseSalvage(err error) error {
	if !errors.Is(err, raftlog.ErrDamaged) {
		return err
	}
	return fmt.Errorf(`%w; if this is the only copy, run "kvorum recover --salvage" instead`, err)
}

// openReplica opens the transport and the replica. create allows a new Raft log. If alone is not
// nil, the replica first becomes the only member.
func (s *Server) openReplica(
	listeners []net.Listener, create bool, alone *replica.Alone,
) (*replica.Member, *transport.GRPC, error) {
	dial := s.cfg.Dial
	if dial == nil {
		dial = func(ctx context.Context, address string) (net.Conn, error) {
			return netutil.Dial(ctx, &s.cfg.PeerDialer, "tcp", address)
		}
	}
	cfg := transport.Config{
		Self: s.Local.ID(), Cluster: s.Local.ClusterID(), Listeners: listeners,
		ClientTLS: s.cfg.PeerTLS, WrapTLS: s.cfg.TrackPeerTLS, Logger: s.cfg.Logger,
		Register: s.registerPeerServices, StateRate: s.pacer.rate, SnapshotBytes: s.pacer.estimate,
		StateSent: s.Local.Observer.StateSent, StateSends: s.Admission.Limits().SnapshotSends,
		QueueBytes: int(min(s.Admission.Limits().QueueBytes, transport.DefaultQueueBytes)),
		Port:       s.cfg.Port, Dial: dial, IdleTicks: s.cfg.ElectionTicks * 7 / 10,
	}
	s.handshaker.Configure(&cfg, s.ownPeerURLs())
	t := transport.NewGRPC(cfg)
	s.book.start(t, s.Local.MemberTable())
	limits := s.cfg.Limits.WithQueueBytes(s.Admission.Limits().QueueBytes)
	limits.CommandBytes = s.cfg.MaxRequestBytes + requestOverheadBytes
	limits.WaitTicks = int(s.Local.RequestTimeout() / s.cfg.TickInterval)
	state := &timedStore{Store: s.store, local: s.Local, meter: s.Monitor.Meter}
	m, err := replica.Open(replica.Config{
		ID: s.Local.ID(), Cluster: s.Local.ClusterID(), FS: s.cfg.FS, Dir: s.dir.LogPath(),
		Create: create, Alone: alone,
		StateMachine: state, Transport: t, ObserveSync: s.observeSync(),
		ObserveWrite: s.observeWrite(), ObserveAppend: s.observeAppend,
		TickInterval: s.cfg.TickInterval, ElectionTicks: s.cfg.ElectionTicks, HeartbeatTicks: 1,
		Limits: limits, Logger: s.cfg.Logger, UnsafeNoSync: s.cfg.UnsafeNoSync,
		RenameSegments: s.renamesSegments,
		AwaitSpace:     s.awaitLogSpace,
		Pipelining:     func() bool { return s.Local.FeatureLevel() >= level.Pipelining },
		Witness:        s.Cluster.Witness.Store,
		StallTicks:     s.stallTicks(),
	})
	s.Local.SetReplica(m)
	s.logOwner.Store(m)
	return m, t, err
}

// awaitLogSpace implements replica.Config.AwaitSpace; see Policy.StoreFS.
func (s *Server) awaitLogSpace(cause error) (mustRetry bool) {
	return s.cfg.StoreFS == nil && s.Disk.AwaitSpace(cause)
}

// stallTimeouts is the minimum of stallTicks in election timeouts. An operator who has raised the
// election timeout expects longer delays.
const stallTimeouts = 3

// stallTicks returns replica.Config.StallTicks.
func (s *Server) stallTicks() int {
	return max(int(health.StallLimit/s.cfg.TickInterval), stallTimeouts*s.cfg.ElectionTicks)
}

// observeAppend implements replica.Config.ObserveAppend.
func (s *Server) observeAppend(entries []*raftpb.Entry) {
	s.Leases.Lessor.Appended(entries)
	if s.cfg.UnsafeNoSync && len(entries) > 0 {
		s.Disk.Wrote() // no sync may follow to report the write
	}
}

// syncLog implements store.Options.SyncLog.
func (s *Server) syncLog() error {
	r := s.logOwner.Load()
	if r == nil { // nothing has been appended yet, or the member follows etcd and syncs
		return nil
	}
	return r.SyncLog()
}

// observeUnsynced reports that --unsafe-no-fsync is in effect.
func (s *Server) observeUnsynced() []health.Observation {
	if r := s.Local.Replica(); r == nil || !r.SkipsSyncs() {
		return nil
	}
	return []health.Observation{{Code: health.NoFsync}}
}

// observeWrite returns the callback for sampled Raft log writes, or nil if there is no Observer.
func (s *Server) observeWrite() func(time.Duration) {
	if s.cfg.Observer == nil {
		return nil
	}
	return s.cfg.Observer.LogWritten
}

// observeSync returns the callback for Raft log syncs.
func (s *Server) observeSync() func(time.Duration) {
	observe := s.Local.Observer.LogSynced
	return func(took time.Duration) {
		s.Disk.Wrote()
		s.Monitor.Meter.RecordSync(took)
		if s.pacer.Observing() {
			s.pacer.Observe(time.Now(), snapshotrate.LogSync, took)
		}
		observe(took)
	}
}
