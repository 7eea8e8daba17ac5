package etcd

import (
	"context"
	"errors"
	"io"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/request"
)

// fakeLeases is a member with one lease, which has ID 7 and a TTL of 5 seconds.
type fakeLeases struct{}

func (fakeLeases) LeaseGrant(
	_ context.Context, r *pb.LeaseGrantRequest,
) (*pb.LeaseGrantResponse, error) {
	switch {
	case r.ID == 7:
		return nil, store.ErrLeaseExists
	case r.TTL > 100:
		return nil, store.ErrLeaseTTLTooLarge
	}
	return &pb.LeaseGrantResponse{ID: r.ID, TTL: r.TTL}, nil
}

func (fakeLeases) LeaseRevoke(
	_ context.Context, r *pb.LeaseRevokeRequest,
) (*pb.LeaseRevokeResponse, error) {
	if r.ID != 7 {
		return nil, store.ErrLeaseNotFound
	}
	return &pb.LeaseRevokeResponse{}, nil
}

// Begin starts only keep-alives, so that other requests go to their regular handlers.
func (fakeLeases) Begin(_ auth.Caller, req proto.Message, sent []byte) request.Pending {
	r, ok := req.(*pb.LeaseKeepAliveRequest)
	if !ok || sent != nil && proto.Unmarshal(sent, r) != nil {
		return nil
	}
	k := &fakeKeepAlive{id: r.ID, done: make(chan struct{})}
	close(k.done)
	return k
}

func (fakeLeases) Wait(ctx context.Context, r request.Pending) (proto.Message, error) {
	r.Resume(ctx)
	resp, _, err := r.Finish(ctx.Err())
	return resp, err
}

// fakeKeepAlive is a keep-alive at fakeLeases. If slow is not nil, it takes the slow path and waits
// there until slow is closed.
type fakeKeepAlive struct {
	id         int64
	done, slow chan struct{}
}

func (k *fakeKeepAlive) Done() <-chan struct{} { return k.done }

func (k *fakeKeepAlive) Resume(ctx context.Context) {
	select {
	case <-k.slow:
		k.slow = nil
	case <-ctx.Done():
	}
}

func (k *fakeKeepAlive) Finish(cause error) (proto.Message, request.Progress, error) {
	switch {
	case cause != nil:
		return nil, request.Finished, cause
	case k.slow != nil:
		return nil, request.NeedsResume, nil
	case k.id == 7, k.id >= 100:
		return &pb.LeaseKeepAliveResponse{ID: k.id, TTL: 5}, request.Finished, nil
	case k.id == 8:
		return nil, request.Finished, store.ErrLeaderChanged
	}
	return &pb.LeaseKeepAliveResponse{ID: k.id}, request.Finished, nil
}

func (fakeLeases) LeaseTimeToLive(
	_ context.Context, r *pb.LeaseTimeToLiveRequest,
) (*pb.LeaseTimeToLiveResponse, error) {
	return &pb.LeaseTimeToLiveResponse{ID: r.ID, TTL: -1}, nil
}

func (fakeLeases) LeaseLeases(
	context.Context, *pb.LeaseLeasesRequest,
) (*pb.LeaseLeasesResponse, error) {
	return &pb.LeaseLeasesResponse{Leases: []*pb.LeaseStatus{{ID: 7}}}, nil
}

func TestLeaseErrors(t *testing.T) {
	conn, _, _ := open(t, allOf(&fakeMember{}))
	leases := pb.NewLeaseClient(conn)
	_, exists := leases.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: 7})
	_, large := leases.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 1000})
	_, missing := leases.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: 1})
	for _, c := range []struct{ got, want error }{
		{exists, rpctypes.ErrGRPCLeaseExist}, {large, rpctypes.ErrGRPCLeaseTTLTooLarge},
		{missing, rpctypes.ErrGRPCLeaseNotFound},
	} {
		if !sameStatus(c.got, c.want) {
			t.Errorf("got %v, want %v", c.got, c.want)
		}
	}
	ttl, err := leases.LeaseTimeToLive(t.Context(), &pb.LeaseTimeToLiveRequest{ID: 9})
	if err != nil || ttl.TTL != -1 {
		t.Errorf("time to live %v, %v", ttl, err)
	}
	if list, err := leases.LeaseLeases(t.Context(), &pb.LeaseLeasesRequest{}); err != nil ||
		len(list.Leases) != 1 {
		t.Errorf("list %v, %v", list, err)
	}
}

// TestKeepAliveStream checks that each request gets one response, in order. An error closes the
// stream, but an unknown lease does not.
func TestKeepAliveStream(t *testing.T) {
	conn, _, _ := open(t, allOf(&fakeMember{}))
	stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []*pb.LeaseKeepAliveResponse{{ID: 7, TTL: 5}, {ID: 1}, {ID: 7, TTL: 5}} {
		if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: want.ID}); err != nil {
			t.Fatal(err)
		}
		if got, err := stream.Recv(); err != nil || got.ID != want.ID || got.TTL != want.TTL {
			t.Errorf("got %v, %v, want %v", got, err, want)
		}
	}
	if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: 8}); err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); !sameStatus(err, rpctypes.ErrGRPCLeaderChanged) {
		t.Errorf("ended with %v", err)
	}
	if stream, err = pb.NewLeaseClient(conn).LeaseKeepAlive(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := stream.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("ended with %v after CloseSend", err)
	}
}

// TestKeepAliveStreamEndsWithoutLeader checks that the stream closes even if the client is idle.
func TestKeepAliveStreamEndsWithoutLeader(t *testing.T) {
	m := &fakeMember{leaderless: make(chan struct{})}
	conn, _, _ := open(t, allOf(m))
	ctx := metadata.AppendToOutgoingContext(t.Context(), rpctypes.MetadataRequireLeaderKey,
		rpctypes.MetadataHasLeader)
	stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
	if err != nil {
		t.Fatal(err)
	}
	_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: 7}) // Recv returns the error
	if _, err := stream.Recv(); err != nil {
		t.Fatal(err)
	}
	close(m.leaderless)
	if _, err := stream.Recv(); !sameStatus(err, rpctypes.ErrGRPCNoLeader) {
		t.Errorf("ended with %v", err)
	}
}
