package maintenance

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/internal/cluster/rpcext"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/integrity"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/peerrpc"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/replica/group"
)

// Store is the part of store.Store that this package uses.
type Store interface {
	Alarms(kind pb.AlarmType) []*pb.AlarmMember
	Checkpoints() []store.Checkpoint
	CompactRevision() int64
	Downgrade() store.Downgrade
	Export() (*store.Export, error)
	Hash() uint64
	HashAt(ctx context.Context, rev int64, of mvcc.HashScope) (mvcc.KeysHash, error)
	Position() group.Position
	Reclaim(ctx context.Context) error
	Rejected(index group.Index) (store.Rejections, bool)
}

// Service maintains the database. Its methods are safe for concurrent use.
type Service struct {
	Local     *local.Member
	Auth      *request.Guard
	Requests  *request.Pipeline
	Store     Store
	Integrity *integrity.Monitor
	Tasks     *supervisor.Supervisor
	// Checker is set by OpenChecker.
	Checker integrity.Checker
}

// Register adds the methods for state hashes and repairs to the peer port.
func (s *Service) Register(mux *peerrpc.Mux) {
	const service = integrity.Service
	peerrpc.Handle(mux, service, "Checkpoints", s.peerCheckpoints)
	peerrpc.Handle(mux, service, "HashKV", s.hashKV)
	peerrpc.Handle(mux, service, integrity.ConditionMethod, s.peerCondition)
	peerrpc.Handle(mux, service, repairMethod, s.peerRepair)
	peerrpc.HandleStream(mux, service, integrity.DatabaseMethod, s.Integrity.SendDatabase)
}

// Start is the Service's supervisor.Component.
func (s *Service) Start(tasks *supervisor.Supervisor) { tasks.GoWhileLeader(s.Checker.Run) }

// Alarm lists, raises or disarms alarms, depending on req.Action.
func (s *Service) Alarm(ctx context.Context, req *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if req.Action != pb.AlarmRequest_GET {
		return request.Write[*pb.AlarmResponse](ctx, s.Requests,
			&pb.InternalRaftRequest{Alarm: req})
	}
	if err := s.Local.Barrier(ctx); err != nil {
		return nil, err
	}
	if err := s.Auth.RequireProbeUnless(ctx, s.Auth.Unguarded().Basic); err != nil {
		return nil, err
	}
	return &pb.AlarmResponse{Header: s.Local.FillHeader(nil), Alarms: s.Store.Alarms(req.Alarm)},
		nil
}

// Defragment waits until this member's database files no longer hold compacted revisions. Unlike in
// etcd, it does not block other requests. See also RepairKey.
func (s *Service) Defragment(
	ctx context.Context, _ *pb.DefragmentRequest,
) (_ *pb.DefragmentResponse, err error) {
	if id := metadata.ValueFromIncomingContext(ctx, rpcext.RepairKey); len(id) > 0 {
		return s.repairMember(ctx, id[0])
	}
	end, err := s.Auth.BeginAdmin(ctx, "Defragment")
	if err != nil {
		return nil, err
	}
	defer end(&err)
	began := time.Now()
	// Another member may have acknowledged the compaction. As in etcd, no quorum is required.
	if err := s.Local.BarrierUnless(ctx, !s.Local.HasLeader()); err != nil && s.Local.HasLeader() {
		return nil, err
	}
	if err := s.Store.Reclaim(ctx); err != nil {
		return nil, err
	}
	if etcd := s.Local.Etcd(); etcd != nil {
		if err := etcd.Defragment(ctx); err != nil {
			return nil, err
		}
	}
	s.Local.Logger.Info("finished defragmentation", "took", time.Since(began))
	s.Local.Observer.Took(local.Defragmentation, time.Since(began))
	// etcd sends no header, and the tests of Rust's etcd-client require that.
	return new(pb.DefragmentResponse), nil
}
