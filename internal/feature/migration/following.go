package migration

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/feature/migration/etcdapply"
	"github.com/kvorum/kvorum/internal/feature/migration/etcdpeer"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/raft/engine"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
)

// etcdFollower is the state of a member that started as a member of an etcd cluster.
type etcdFollower struct {
	*Engine
	peers etcdPeers
	// core is the follower. It can be queried after it has stopped.
	core *Follower
	// replica is valid once switched is closed.
	replica *replica.Member
}

// follow starts the member in etcd's protocol. It takes ownership of the store and the peer
// listeners, and must be called before Start.
//
// The peer listeners serve only etcdpeer.NativeProbe until the cutover begins. A member that cuts
// over first then waits in its handshake, and is connected as soon as this member follows.
func (m *Migrator) follow() error {
	cfg, listeners := followerConfigOf(m.member), m.cfg.PeerListeners
	cfg.Native, listeners = etcdpeer.NewNativeProbe(cfg.Client, uint64(cfg.ID), listeners)
	release := func() error {
		cfg.Client.Close()
		for _, l := range listeners {
			_ = l.Close()
		}
		return cfg.Store.Close()
	}
	f, err := OpenFollower(cfg)
	if err != nil {
		cfg.Native.Close()
		return errors.Join(err, release())
	}
	m.etcd = &etcdFollower{
		core: f, peers: etcdPeers{member: m.local, client: cfg.Client, transport: f.Transport()},
	}
	m.etcd.Engine = NewEngine(EngineConfig{
		Follower: f, Etcd: m.etcd.peers, Operations: m, Release: release,
		CutOver: func() (*NativeEngine, error) {
			cfg.Client.Close()
			r, t, err := m.member.OpenReplica(listeners)
			m.etcd.replica = r
			return &NativeEngine{Engine: engine.Replica{Member: r}, Peers: t, PeerStatuses: t}, err
		},
	})
	e := m.etcd.Engine
	m.local.Engine, m.local.Peers, m.local.Transport = e, e, e
	return nil
}

// following reports whether the member still uses etcd's protocol, or is about to open its replica.
func (m *Migrator) following() bool { return m.etcd != nil && m.etcd.native.Load() == nil }

// AwaitSafeToPublish waits until no member can panic on the entry that publishes this one. etcd 3.4
// would, so its data is served only after the cutover. It returns false if ctx is done first.
func (m *Migrator) AwaitSafeToPublish(ctx context.Context) bool {
	if !m.following() {
		return true
	}
	if _, decided := m.store.ClusterVersion(); !decided && !wait.On(ctx, m.etcd.Ready()) {
		return false
	}
	return !etcdapply.PredatesFollowing(m.local.ClusterVersion()) || m.etcd.AwaitCutover(ctx)
}

// Defragment passes a defragmentation on to the database that a rollback would use.
func (m *Migrator) Defragment(ctx context.Context) error {
	if !m.following() {
		return nil
	}
	if err := m.etcd.core.Defragment(ctx); err != nil && !errors.Is(err, ErrCutOver) {
		return fmt.Errorf("failed to defragment etcd's database, which a rollback uses: %w", err)
	}
	return nil
}

// HashKV returns the response of an etcd member to HashKV, so that tools that compare the members
// of a mixed cluster report only real differences. After the cutover it returns nil, nil.
func (m *Migrator) HashKV(ctx context.Context, rev int64) (*pb.HashKVResponse, error) {
	if !m.following() {
		return nil, nil
	}
	// The cutover may move etcd's database away while it is being read.
	resp, err := m.hashAsEtcd(ctx, rev)
	if err != nil && m.etcd.core.Marker().CutOver && m.etcd.AwaitCutover(ctx) {
		return nil, nil
	}
	return resp, err
}

func (m *Migrator) hashAsEtcd(ctx context.Context, rev int64) (_ *pb.HashKVResponse, err error) {
	began := time.Now()
	view, err := m.store.Export()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, view.Close()) }()
	newest, err := view.Revision()
	state := restore.SnapshotState(ctx, view, "", "")
	switch {
	case err != nil:
		return nil, fmt.Errorf("failed to read the current revision: %w", err)
	case rev > 0 && rev < state.Compacted:
		return nil, mvcc.ErrCompacted
	case rev > newest:
		return nil, mvcc.ErrFutureRev
	case rev == 0:
		rev = newest
	}
	if state, err = m.etcd.core.ForEtcd(state); err != nil {
		return nil, err
	}
	hash, err := state.HashKV(rev)
	if err != nil {
		return nil, err
	}
	m.local.Observer.Hashed(time.Since(began))
	return &pb.HashKVResponse{
		Header: m.local.FillHeader(&pb.ResponseHeader{Revision: newest}),
		Hash:   hash, CompactRevision: state.Compacted, HashRevision: rev,
	}, nil
}
