package rest

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member"
)

// Member holds the services of a running member that the REST API uses.
type Member struct {
	Local   Local
	Auth    Authorizer
	Keys    KeyService
	Watches WatchService
	Cluster ClusterService
}

// MemberOf returns the services of s.
func MemberOf(s *member.Server) *Member {
	return &Member{
		Local: s.Local, Auth: s.Auth, Keys: s.Keys, Watches: s.Watches, Cluster: s.Cluster,
	}
}

// Local is implemented by local.Member.
type Local interface {
	Leader() (store.Member, bool)
	MaxRequestBytes() int
}

// Authorizer is implemented by access.Authorizer.
type Authorizer interface {
	RequireAdmin(ctx context.Context) error
}

// KeyService is implemented by keys.Service.
type KeyService interface {
	Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error)
	RangeStream(context.Context, *pb.RangeRequest, func(*pb.RangeStreamResponse) error) error
	Put(context.Context, *pb.PutRequest) (*pb.PutResponse, error)
	DeleteRange(context.Context, *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error)
	Txn(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error)
}

// WatchService is implemented by keys.Watches.
type WatchService interface {
	NewWatch(ctx context.Context) *watch.Stream
}

// ClusterService is implemented by members.Service.
type ClusterService interface {
	ChangeMembers(context.Context, membership.Change) (store.MemberTable, error)
}
