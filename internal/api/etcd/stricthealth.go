package etcd

import (
	"context"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// strictHealth implements Options.StrictHealth. Installers take a successful Status for a member
// that has joined, a successful read for a voter, and any error in the status for a member that
// must be replaced.
func (o Options) strictHealth(m *Member) grpc.UnaryServerInterceptor {
	return func(
		ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
	) (any, error) {
		if !isFromEtcdClient(ctx) {
			return handle(ctx, req)
		}
		switch req := req.(type) {
		case *pb.RangeRequest:
			if !req.Serializable && o.rejectsReads(m) {
				return nil, rpctypes.ErrGRPCNotSupportedForLearner
			}
		case *pb.StatusRequest:
			if o.Joined != nil && !wait.IsClosed(o.Joined) {
				return nil, ErrNotJoined
			}
		}
		resp, err := handle(ctx, req)
		if status, ok := resp.(*pb.StatusResponse); ok && err == nil {
			status.Errors = slices.DeleteFunc(status.Errors, health.LeavesMemberIntact)
		}
		return resp, err
	}
}

// rejectsReads reports whether the member rejects the linearizable ranges of etcd's clients.
func (o Options) rejectsReads(m *Member) bool {
	return o.StrictHealth && !o.PermanentLearner && m.Local.IsLearner()
}

// isFromEtcdClient excludes Kvorum's own client, and the JSON gateway, which the console uses.
func isFromEtcdClient(ctx context.Context) bool {
	agent := strings.Join(metadata.ValueFromIncomingContext(ctx, "user-agent"), " ")
	return !strings.HasPrefix(agent, memberspb.UserAgentDirect) &&
		!strings.HasPrefix(agent, memberspb.UserAgentFailover) &&
		metadata.ValueFromIncomingContext(ctx, jsonKey) == nil
}
