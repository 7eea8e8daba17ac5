package leases

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/member/lessor"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/raft/leadertask"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// OpenLessor creates the lessor. revoked is lessor.Config.Revoked.
func (s *Service) OpenLessor(state lessor.Store, revoked func(lease.ID)) {
	cfg := lessor.Config{
		Member: lessorMember{s.Local, state, s.order}, Grace: s.Local.ElectionTimeout(),
		BeginTerm: s.beginTerm, Granted: s.Local.Observer.LeaseGranted, Revoked: revoked,
		Logger: s.Local.Logger,
	}
	if s.Auth.Audit != nil {
		cfg.Expired = s.Auth.Audit.RecordExpiry
	}
	s.Lessor = lessor.New(cfg)
}

// Register adds the methods with which followers reach the leader's lessor.
func (s *Service) Register(mux *peerrpc.Mux) {
	peerrpc.Handle(mux, lessor.Service, "KeepAlive", s.Lessor.KeepAlive)
	peerrpc.Handle(mux, lessor.Service, "KeepAllAlive", s.Lessor.KeepAllAlive)
	peerrpc.Handle(mux, lessor.Service, "TimeToLive", s.Lessor.TimeToLive)
	peerrpc.Handle(mux, lessor.Service, "Inherit", s.Lessor.Inherit)
}

// Start is the Service's supervisor.Component.
func (s *Service) Start(tasks *supervisor.Supervisor) {
	tasks.Go(s.Lessor.Run)
	// Leases must expire under any leader, even one that still uses etcd's protocol.
	tasks.Go(func(ctx context.Context) { leadertask.Run(ctx, s.Local, s.Lessor.RunExpiry) })
}

func (s *Service) beginTerm(ctx context.Context, term group.Term) error {
	if s.Hold != nil && !wait.On(ctx, s.Hold) {
		return ctx.Err()
	}
	if etcd := s.Local.Etcd(); etcd != nil {
		return etcd.ClearCheckpoints(ctx, term)
	}
	return nil
}

func (s *Service) order(ctx context.Context, req *pb.InternalRaftRequest) error {
	if etcd := s.Local.Etcd(); etcd != nil {
		return etcd.OrderLeases(ctx, req)
	}
	return s.Requests.Propose(ctx, req)
}

// lessorMember implements lessor.Member.
type lessorMember struct {
	*local.Member
	store lessor.Store
	order func(context.Context, *pb.InternalRaftRequest) error
}

func (l lessorMember) Store() lessor.Store               { return l.store }
func (l lessorMember) CatchUp(ctx context.Context) error { return l.Barrier(ctx) }

func (l lessorMember) Order(ctx context.Context, req *pb.InternalRaftRequest) error {
	return l.order(ctx, req)
}

func (l lessorMember) Within(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := l.WithRequestTimeout(ctx)
	bounded, early := l.Bounded(ctx)
	return bounded, func() { early(); cancel() }
}
