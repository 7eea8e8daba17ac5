package client

import (
	"context"
	"errors"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// RangeStream is like Range, but passes the keys to visit in chunks, all from the same revision.
// Only the last chunk has Header, Count and More set. It stops at the first error of visit, and
// fails over only until the first chunk. It supports only ascending key order. etcd implements it
// from version 3.7.
func (c *Client) RangeStream(
	ctx context.Context, req *pb.RangeRequest, visit func(*pb.RangeStreamResponse) error,
) error {
	return readStream(ctx, c, pb.NewKVClient, pb.KVClient.RangeStream, req, visit)
}

// readStream fails over only until the first response, because visit would see the others twice.
func readStream[Service, Req, Resp any](
	ctx context.Context, c *Client, newService func(grpc.ClientConnInterface) Service,
	open func(
		Service, context.Context, Req, ...grpc.CallOption,
	) (grpc.ServerStreamingClient[Resp], error),
	req Req, visit func(*Resp) error,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var stream grpc.ServerStreamingClient[Resp]
	var endpoint string
	resp, err := invoke(ctx, c, read,
		func(ctx context.Context, conn *grpc.ClientConn) (_ *Resp, err error) {
			endpoint = conn.Target()
			stream, err = open(newService(conn), ctx, req)
			if err != nil {
				return nil, err
			}
			return stream.Recv()
		})
	if err != nil {
		return err
	}
	for {
		if err := visit(resp); err != nil {
			return err
		}
		resp, err = stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			c.avoidAfter(endpoint, err)
			return requestError(endpoint, err, read)
		}
	}
}

// avoidAfter makes the next request start at another member if a stream from target has failed
// midway because that member may be hung or partitioned.
func (c *Client) avoidAfter(target string, err error) {
	if code := status.Code(err); code != codes.DeadlineExceeded && code != codes.Unavailable {
		return
	}
	index := c.preferred.Load()
	if c.members[index].conn.Target() == target {
		c.preferred.CompareAndSwap(index, (index+1)%int64(len(c.members)))
	}
}
