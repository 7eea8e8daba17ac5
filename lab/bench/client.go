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

// findLeader returns the leader's index in endpoints.
func findLeader(ctx context.Context, endpoints []string, more ...grpc.DialOption) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for i, addr := range endpoints {
		leads, err := isLeader(ctx, addr, more)
		if err != nil {
			return 0, fmt.Errorf("failed to find the leader: %w", err)
		}
		if leads {
			return i, nil
		}
	}
	return 0, errors.New("failed to find the leader: no member reports that it is the leader")
}

func isLeader(ctx context.Context, addr string, more []grpc.DialOption) (bool, error) {
	conn, err := dial(addr, more...)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	resp, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return false, fmt.Errorf("status of %s: %w", addr, err)
	}
	return resp.Leader != 0 && resp.Leader == resp.Header.GetMemberId(), nil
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
