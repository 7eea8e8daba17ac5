package etcd

import (
	"context"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/api/etcd/v3electionpb"
	"github.com/kvorum/kvorum/internal/api/grpcserver"
)

// ErrNotJoined is returned by a member that has not joined its cluster since it started.
var ErrNotJoined = status.Error(codes.Unavailable, memberspb.NotJoinedMessage)

// ServedBeforeJoin reports whether a request concerns the receiving member itself, so that no other
// member could serve it. req may be nil if it is not available.
func ServedBeforeJoin(method string, req any) bool {
	switch method {
	case pb.Maintenance_Status_FullMethodName, pb.Maintenance_Snapshot_FullMethodName,
		pb.Maintenance_Hash_FullMethodName, pb.Maintenance_HashKV_FullMethodName,
		pb.Maintenance_Defragment_FullMethodName:
		return true
	case pb.Cluster_MemberList_FullMethodName:
		list, ok := req.(*pb.MemberListRequest)
		return ok && !list.Linearizable
	}
	// Services other than etcd's (health, reflection and administration) are served before the
	// member has joined.
	return !strings.HasPrefix(method, "/etcdserverpb.") && !strings.HasPrefix(method, "/v3")
}

// admitBeforeJoin implements grpcserver.Gate.Admit.
func (o Options) admitBeforeJoin(method string, md metadata.MD, message []byte) error {
	agent := strings.Join(md.Get("user-agent"), " ")
	var req any
	if method == pb.Cluster_MemberList_FullMethodName && message != nil {
		if list := new(pb.MemberListRequest); proto.Unmarshal(message, list) == nil {
			req = list
		}
	}
	locked := o.Locked != nil && o.Locked()
	aboutMember := ServedBeforeJoin(method, req)
	noOtherMember := strings.HasPrefix(agent, memberspb.UserAgentDirect) ||
		len(md.Get(memberspb.LastResortKey)) > 0
	switch {
	case !locked && (aboutMember || noOtherMember):
		return nil
	case !noOtherMember && strings.HasPrefix(agent, memberspb.UserAgentFailover):
		return ErrNotJoined
	case noOtherMember && (aboutMember || len(md.Get(memberspb.LocalLoginKey)) > 0):
		// "kvorum status" must report the state of a locked member, instead of timing out.
		return ErrNotJoined
	}
	return grpcserver.ErrRedirect
}

// errNoConnection has the only kind of text after which etcd's Go client repeats a write; see
// isSafeRetryMutableRPC in its retry.go. Unlike a refused stream, it may occur several times for
// one call, as it does while several members are starting.
var errNoConnection = status.Error(codes.Unavailable, "there is no connection available")

// retryStatus implements grpcserver.Gate.RetryStatus.
func retryStatus(method string, md metadata.MD) error {
	// The interceptor that retries is also the one that adds the API version.
	isEtcdClient := len(md.Get(rpctypes.MetadataClientAPIVersionKey)) > 0 &&
		strings.Contains(strings.Join(md.Get("user-agent"), " "), "grpc-go/")
	// Of the streams that need a quorum, that client reopens only watches and keep-alives.
	isRetried := method != pb.KV_RangeStream_FullMethodName &&
		method != v3electionpb.Election_Observe_FullMethodName
	if isEtcdClient && isRetried {
		return errNoConnection
	}
	return nil
}

func (o Options) isCutOff() bool { return o.CutOff != nil && o.CutOff() }

// shouldFailOver reports whether a request would wait for a leader, and comes from a client that
// has other members to try. Each command starts with its first endpoint, so no retry would help.
func shouldFailOver(ctx context.Context, method string, req any) bool {
	md, _ := metadata.FromIncomingContext(ctx)
	if len(md.Get(memberspb.LastResortKey))+len(md.Get(memberspb.LocalLoginKey)) > 0 ||
		!strings.HasPrefix(strings.Join(md.Get("user-agent"), " "), memberspb.UserAgentFailover) {
		return false
	}
	if read, ok := req.(interface{ GetSerializable() bool }); ok {
		return !read.GetSerializable()
	}
	if strings.HasPrefix(method, "/kvorum.") {
		return !strings.HasSuffix(method, "/List")
	}
	return method != pb.Watch_Watch_FullMethodName && !ServedBeforeJoin(method, req)
}
