package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/migration/etcdapply"
	"github.com/kvorum/kvorum/internal/migration/etcdfollow"
	"github.com/kvorum/kvorum/internal/migration/etcdmigrate"
	"github.com/kvorum/kvorum/internal/migration/etcdpeer"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// etcdFollower is the state of a Server that started as a member of an etcd cluster.
type etcdFollower struct {
	*migratingMember
	peers etcdPeers
	// core is the follower. It can be queried after it has stopped.
	core *etcdfollow.Member
	// replica is valid once switched is closed.
	replica *replica.Member
}

// followerAdapter adapts an etcdfollow.Member to follower.
type followerAdapter struct{ *etcdfollow.Member }

func (f followerAdapter) propose(req *pb.InternalRaftRequest, term group.Term) (proposal, error) {
	p, err := f.ProposeAsLeader(term, req)
	if err != nil {
		return nil, err
	}
	return p, nil
}

// startFollower starts the member in etcd's protocol. Like openReplica, it takes ownership of the
// store.
//
// The peer listeners serve only etcdpeer.NativeProbe until the cutover begins. A member that cuts
// over first then waits in its handshake, and is connected as soon as this member follows.
func (s *Server) startFollower() error {
	client := etcdpeer.NewClient(s.cfg.PeerTLS, s.cfg.PeerDialer)
	self, _ := s.lookUp(s.id)
	cfg := etcdfollow.Config{
		Target: s.cfg.migrationTarget(), Dir: s.dir, IdentityLock: &s.identityMu,
		ID: s.id, Cluster: s.cluster, Store: s.store,
		TickInterval: s.cfg.TickInterval, ElectionTicks: s.cfg.ElectionTicks,
		WaitTicks: int(s.RequestTimeout() / s.cfg.TickInterval), Hold: s.cfg.HoldUpgrade,
		Client: client, PeerURLs: self.PeerURLs, MaxRequestBytes: s.cfg.MaxRequestBytes,
		QuotaBytes: cmp.Or(s.cfg.Tuning.QuotaBytes, DefaultQuotaBytes),
	}
	if cfg.PeerURLs == nil { // a joining member has no member table yet
		cfg.PeerURLs = s.cfg.InitialCluster[s.cfg.Name]
	}
	if s.cfg.Join != nil {
		cfg.Seeds = s.cfg.Join.rows()
	}
	cfg.Native, s.cfg.PeerListeners = etcdpeer.NewNativeProbe(client, uint64(s.id),
		s.cfg.PeerListeners)
	closeListeners := func() {
		for _, l := range s.cfg.PeerListeners {
			_ = l.Close()
		}
	}
	f, err := etcdfollow.Open(cfg)
	if err != nil {
		cfg.Native.Close()
		closeListeners()
		return errors.Join(err, s.store.Close())
	}
	peers := etcdPeers{server: s, client: client, transport: f.Transport()}
	m := newMigratingMember(migratingConfig{
		follower: followerAdapter{f}, etcd: peers,
		cutOver: func() (*nativeMember, error) {
			client.Close()
			m, t, err := s.openReplica(false, nil)
			s.etcd.replica = m
			return &nativeMember{m, t, t}, err
		},
		release: func() error {
			client.Close()
			closeListeners()
			return s.store.Close()
		},
	})
	s.etcd = &etcdFollower{migratingMember: m, peers: peers, core: f}
	s.member, s.peers, s.transport = m, m, m
	go m.run()
	return nil
}

// electAfterCutover starts the first election in Kvorum's protocol without waiting for an election
// timeout, and returns when it has succeeded or timed out.
func (s *Server) electAfterCutover(ctx context.Context) {
	s.etcd.core.Elect(ctx, s.etcd.replica)
	s.etcd.elected.Store(true)
}

// following reports whether the member still uses etcd's protocol, or is about to open its replica.
func (s *Server) following() bool { return s.etcd != nil && s.etcd.native.Load() == nil }

// awaitCutover waits until the member uses Kvorum's protocol. It returns false if ctx is done
// first.
func (s *Server) awaitCutover(ctx context.Context) bool {
	if s.etcd == nil {
		return true
	}
	select {
	case <-s.etcd.switched:
		return true
	case <-ctx.Done():
		return false
	}
}

// awaitSafeToPublish waits until no member can panic on the entry that publishes this one. etcd 3.4
// would, so its data is served only after the cutover. It returns false if ctx is done first.
func (s *Server) awaitSafeToPublish(ctx context.Context) bool {
	if !s.following() {
		return true
	}
	if _, decided := s.store.ClusterVersion(); !decided {
		select {
		case <-s.member.Ready():
		case <-ctx.Done():
			return false
		}
	}
	return !etcdapply.PredatesFollowing(s.ClusterVersion()) || s.awaitCutover(ctx)
}

// defragmentForEtcd passes a defragmentation on to the database that a rollback would use.
func (s *Server) defragmentForEtcd(ctx context.Context) error {
	if !s.following() {
		return nil
	}
	if err := s.etcd.core.Defragment(ctx); err != nil && !errors.Is(err, etcdfollow.ErrCutOver) {
		return fmt.Errorf("failed to defragment etcd's database, which a rollback uses: %w", err)
	}
	return nil
}

// submit proposes an encoded command in etcd's format.
func (e *etcdFollower) submit(command []byte) (proposal, error) {
	req, err := etcdRequest(command)
	if err != nil {
		return nil, err
	}
	return e.follower.propose(req, 0)
}

// resultOf returns the result of a completed proposal, or abandons it if cause is not nil.
func resultOf(p proposal, cause error) (any, error) {
	if cause != nil {
		return p.GiveUp(cause)
	}
	return p.Result()
}

// mayRaiseAlarms reports whether this member may stop the whole cluster's writes with an alarm. A
// learner in an etcd cluster is on trial, so its own limits must affect only its own clients.
func (s *Server) mayRaiseAlarms() bool { return !s.following() || !s.IsLearner() }

// promote promotes a learner that has caught up, and returns the resulting member table.
func (s *Server) promote(ctx context.Context, id group.MemberID) (store.MemberTable, error) {
	if !s.following() {
		return s.memberManager().Promote(ctx, id)
	}
	err := s.etcd.peers.promote(ctx, id)
	return s.store.MemberTable(), err
}

// hashAsEtcd returns the response of an etcd member to HashKV, so that tools that compare the
// members of a mixed cluster report only real differences.
func (s *Server) hashAsEtcd(ctx context.Context, rev int64) (_ *pb.HashKVResponse, err error) {
	began := time.Now()
	view, err := s.store.Export()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, view.Close()) }()
	newest, err := view.Revision()
	state := etcdmigrate.Snapshot(ctx, view, "", "")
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
	if state, err = s.etcd.core.ForEtcd(state); err != nil {
		return nil, err
	}
	hash, err := state.HashKV(rev)
	if err != nil {
		return nil, err
	}
	if s.cfg.Observer != nil {
		s.cfg.Observer.Hashed(time.Since(began))
	}
	return &pb.HashKVResponse{
		Header: s.header(&pb.ResponseHeader{Revision: newest}),
		Hash:   hash, CompactRevision: state.Compacted, HashRevision: rev,
	}, nil
}
