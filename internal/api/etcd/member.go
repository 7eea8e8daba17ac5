package etcd

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/replica/group"
)

// Member holds the services of a running member that the gRPC API uses.
type Member struct {
	Local       Local
	Auth        interface{ UserOf(auth.Caller) string }
	Requests    Pipeline
	Accounts    pb.AuthServer
	Keys        KeyService
	Watches     WatchService
	Leases      LeaseService
	Cluster     ClusterService
	Maintenance MaintenanceService
	Snapshots   SnapshotService
	Monitor     MonitorService
}

// MemberOf returns the services of s.
func MemberOf(s *member.Server) *Member {
	return &Member{
		Local: s.Local, Auth: s.Auth, Requests: s.Requests, Accounts: s.Accounts, Keys: s.Keys,
		Watches: s.Watches, Leases: s.Leases, Cluster: s.Cluster, Maintenance: s.Maintenance,
		Snapshots: s.Snapshots, Monitor: s.Monitor,
	}
}

// Local is implemented by local.Member.
type Local interface {
	MemberTable() store.MemberTable
	HasLeader() bool
	IsLearner() bool
	AwaitLeaderless(context.Context) error
	Header(revision int64) *pb.ResponseHeader
}

// Pipeline is implemented by request.Pipeline.
type Pipeline interface {
	Begin(who auth.Caller, req proto.Message, sent []byte) request.Pending
	Wait(ctx context.Context, b request.Pending) (proto.Message, error)
	Cleanup(undo func(context.Context) error) <-chan struct{}
}

// KeyService is implemented by keys.Service.
type KeyService interface {
	KeyHistory(context.Context, *keyspb.HistoryRequest) (*keyspb.HistoryResponse, error)
	PastRange(
		context.Context, *keyspb.PastRangeRequest, func(*keyspb.PastRangeResponse) error,
	) error
	Changes(context.Context, *keyspb.ChangesRequest, func(*keyspb.ChangesResponse) error) error
	CheckUndo(context.Context, *keyspb.UndoCheckRequest) (*keyspb.UndoCheckResponse, error)
	Sizes(context.Context, *keyspb.SizesRequest) (*keyspb.SizesResponse, error)
	QuotaSet(context.Context, *keyspb.QuotaSetRequest) (*keyspb.QuotaSetResponse, error)
	QuotaDelete(context.Context, *keyspb.QuotaDeleteRequest) (*keyspb.QuotaDeleteResponse, error)
	QuotaList(context.Context, *keyspb.QuotaListRequest) (*keyspb.QuotaListResponse, error)
	DryRun(context.Context, *keyspb.DryRunRequest) (*keyspb.DryRunResponse, error)
	Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error)
	RangeStream(context.Context, *pb.RangeRequest, func(*pb.RangeStreamResponse) error) error
	Put(context.Context, *pb.PutRequest) (*pb.PutResponse, error)
	DeleteRange(context.Context, *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error)
	Txn(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error)
	Compact(context.Context, *pb.CompactionRequest) (*pb.CompactionResponse, error)
}

// WatchService is implemented by keys.Watches.
type WatchService interface {
	NewWatch(context.Context) *watch.Stream
	RevisionRead(connection any, key []byte, revision int64)
	WatchProgressInterval() time.Duration
}

// LeaseService is implemented by leases.Service.
type LeaseService interface {
	LeaseGrant(context.Context, *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error)
	LeaseRevoke(context.Context, *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error)
	LeaseTimeToLive(
		context.Context, *pb.LeaseTimeToLiveRequest,
	) (*pb.LeaseTimeToLiveResponse, error)
	LeaseLeases(context.Context, *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error)
}

// ClusterService is implemented by members.Service.
type ClusterService interface {
	pb.ClusterServer
	MemberReplace(
		ctx context.Context, old group.MemberID, peerURLs []string, name string,
	) (store.Member, store.MemberTable, error)
	ChangeWitness(
		context.Context, *memberspb.WitnessChangeRequest,
	) (*memberspb.WitnessChangeResponse, error)
	MoveLeader(context.Context, *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error)
}

// MaintenanceService is implemented by maintenance.Service.
type MaintenanceService interface {
	Alarm(context.Context, *pb.AlarmRequest) (*pb.AlarmResponse, error)
	Defragment(context.Context, *pb.DefragmentRequest) (*pb.DefragmentResponse, error)
	Hash(context.Context, *pb.HashRequest) (*pb.HashResponse, error)
	HashKV(context.Context, *pb.HashKVRequest) (*pb.HashKVResponse, error)
	Downgrade(context.Context, *pb.DowngradeRequest) (*pb.DowngradeResponse, error)
}

// SnapshotService is implemented by maintenance.Snapshots.
type SnapshotService interface {
	Snapshot(context.Context, func(*pb.SnapshotResponse) error) error
}

// MonitorService is implemented by monitor.Service.
type MonitorService interface {
	Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error)
}
