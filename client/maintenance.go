package client

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// Compact discards the history before revision.
func (c *Client) Compact(ctx context.Context, revision int64) (*pb.CompactionResponse, error) {
	return invoke(ctx, c, write,
		func(ctx context.Context, conn *grpc.ClientConn) (*pb.CompactionResponse, error) {
			return pb.NewKVClient(conn).Compact(ctx, &pb.CompactionRequest{Revision: revision})
		})
}

// Alarm lists, activates or disarms alarms. The request is idempotent and is retried on other
// members.
func (c *Client) Alarm(ctx context.Context, req *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	return invoke(ctx, c, read,
		func(ctx context.Context, conn *grpc.ClientConn) (*pb.AlarmResponse, error) {
			return pb.NewMaintenanceClient(conn).Alarm(ctx, req)
		})
}

// Defragment reclaims unused disk space on the first reachable member. A Kvorum member continues to
// serve requests, and responds once its database files no longer hold compacted revisions.
func (c *Client) Defragment(ctx context.Context) (*pb.DefragmentResponse, error) {
	return invoke(ctx, c, read,
		func(ctx context.Context, conn *grpc.ClientConn) (*pb.DefragmentResponse, error) {
			return pb.NewMaintenanceClient(conn).Defragment(ctx, &pb.DefragmentRequest{})
		})
}

// HashKV returns the first reachable member's hash of all revisions up to revision (0 means the
// latest). To query a specific member, open a client with only that endpoint.
func (c *Client) HashKV(ctx context.Context, revision int64) (*pb.HashKVResponse, error) {
	return invoke(ctx, c, read,
		func(ctx context.Context, conn *grpc.ClientConn) (*pb.HashKVResponse, error) {
			return pb.NewMaintenanceClient(conn).HashKV(ctx, &pb.HashKVRequest{Revision: revision})
		})
}

// MoveLeader transfers leadership to the given member. The request must go to the current leader,
// so open a client with only the leader's endpoint.
func (c *Client) MoveLeader(ctx context.Context, to uint64) (*pb.MoveLeaderResponse, error) {
	return invoke(ctx, c, write,
		func(ctx context.Context, conn *grpc.ClientConn) (*pb.MoveLeaderResponse, error) {
			return pb.NewMaintenanceClient(conn).MoveLeader(ctx,
				&pb.MoveLeaderRequest{TargetID: to})
		})
}
