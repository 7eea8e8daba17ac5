package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvorum/kvorum/lab/harness"
)

// dial returns a connection that reconnects every few milliseconds, so that client backoff does not
// count as server startup time. Calls wait for the connection until their context expires, because
// connecting can be slow on a busy machine.
func dial(addr string, more ...grpc.DialOption) (*grpc.ClientConn, error) {
	retry := backoff.Config{
		BaseDelay: 2 * time.Millisecond, Multiplier: 1, MaxDelay: 2 * time.Millisecond,
	}
	conn, err := grpc.NewClient("passthrough:///"+addr, append([]grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.WaitForReady(true)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: retry, MinConnectTimeout: 10 * time.Second,
		}),
	}, more...)...)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	return conn, nil
}

// countKeys returns a member's key count.
func countKeys(ctx context.Context, addr string) (int64, error) {
	conn, err := dial(addr)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	resp, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{
		Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true,
	})
	if err != nil {
		return 0, fmt.Errorf("failed to count keys: %w", err)
	}
	return resp.Count, nil
}

// findLeader returns the leader's index in Members.
func (b *testbed) findLeader(ctx context.Context) (int, error) {
	for i, m := range b.Members {
		status, err := statusOf(ctx, m.Client, b.dialOptions()...)
		if err != nil {
			return 0, fmt.Errorf("failed to find the leader: status of %s: %w", m.Name, err)
		}
		if status.Leader == status.Header.GetMemberId() {
			return i, nil
		}
	}
	return 0, errors.New("failed to find the leader: no member reports that it is the leader")
}

// statusOf returns a member's status.
func statusOf(
	ctx context.Context, addr string, more ...grpc.DialOption,
) (*pb.StatusResponse, error) {
	conn, err := dial(addr, more...)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, driverTimeout)
	defer cancel()
	return pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
}

// firstRead retries a linearizable read until it succeeds.
func firstRead(ctx context.Context, addr string) error {
	conn, err := dial(addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	poll := harness.Poll{Timeout: runTimeout, Interval: 2 * time.Millisecond}
	return poll.Until(ctx, "a linearizable read", func(ctx context.Context) error {
		_, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte{0}})
		return err
	})
}
