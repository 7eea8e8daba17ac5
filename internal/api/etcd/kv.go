package etcd

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvorum/kvorum/internal/api/grpcserver"
)

// kv implements the etcdserverpb.KV service.
type kv struct {
	pb.UnimplementedKVServer
	member  KeyService
	watches WatchService
}

func (s *kv) Range(ctx context.Context, req *pb.RangeRequest) (*pb.RangeResponse, error) {
	resp, err := s.member.Range(withLargeRanges(ctx, req), req)
	if err == nil {
		reportRevisionRead(ctx, s.watches, req, resp)
	}
	return respond(resp, err)
}

func (s *kv) RangeStream(
	req *pb.RangeRequest, stream grpc.ServerStreamingServer[pb.RangeStreamResponse],
) error {
	grpcserver.SendInBulk(stream.Context())
	return Status(s.member.RangeStream(stream.Context(), req, stream.Send))
}

func (s *kv) Put(ctx context.Context, req *pb.PutRequest) (*pb.PutResponse, error) {
	return respond(s.member.Put(ctx, req))
}

func (s *kv) DeleteRange(
	ctx context.Context, req *pb.DeleteRangeRequest,
) (*pb.DeleteRangeResponse, error) {
	return respond(s.member.DeleteRange(ctx, req))
}

func (s *kv) Txn(ctx context.Context, req *pb.TxnRequest) (*pb.TxnResponse, error) {
	return respond(s.member.Txn(ctx, req))
}

func (s *kv) Compact(
	ctx context.Context, req *pb.CompactionRequest,
) (*pb.CompactionResponse, error) {
	return respond(s.member.Compact(ctx, req))
}
