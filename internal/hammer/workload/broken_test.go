package workload

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/hammer/checker"
)

// forgetful is a store that loses each lease as soon as it grants it, and whose watches start too
// late.
type forgetful struct {
	pb.UnimplementedKVServer
	pb.UnimplementedLeaseServer
	pb.UnimplementedWatchServer
	knows bool  // accepts puts with a lease
	ttl   int64 // TTL of all leases
	// reads counts the range requests, the first of which fails. If it is nil, reads are
	// unimplemented.
	reads   *atomic.Int64
	watched *atomic.Bool
}

func (f forgetful) LeaseGrant(
	context.Context, *pb.LeaseGrantRequest,
) (*pb.LeaseGrantResponse, error) {
	return &pb.LeaseGrantResponse{Header: &pb.ResponseHeader{}, ID: 7, TTL: f.ttl}, nil
}

func (forgetful) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	return stream.Send(&pb.LeaseKeepAliveResponse{Header: &pb.ResponseHeader{}, ID: 7})
}

func (forgetful) LeaseRevoke(
	context.Context, *pb.LeaseRevokeRequest,
) (*pb.LeaseRevokeResponse, error) {
	return nil, rpctypes.ErrGRPCLeaseNotFound
}

func (f forgetful) Put(_ context.Context, req *pb.PutRequest) (*pb.PutResponse, error) {
	if req.Lease != 0 && !f.knows {
		return nil, rpctypes.ErrGRPCLeaseNotFound
	}
	return &pb.PutResponse{Header: &pb.ResponseHeader{Revision: 5}}, nil
}

func (f forgetful) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	switch {
	case f.reads == nil:
		return nil, status.Error(codes.Unimplemented, "no reads")
	case f.reads.Add(1) == 1:
		return nil, rpctypes.ErrGRPCLeaderChanged
	}
	return &pb.RangeResponse{}, nil
}

// Txn omits the header and the read results.
func (forgetful) Txn(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error) {
	return &pb.TxnResponse{}, nil
}

func (f forgetful) Watch(stream pb.Watch_WatchServer) error {
	f.watched.Store(true)
	req, err := stream.Recv()
	if err != nil {
		return err
	}
	create := req.GetCreateRequest()
	_ = stream.Send(&pb.WatchResponse{Header: &pb.ResponseHeader{}, Created: true})
	_ = stream.Send(&pb.WatchResponse{Header: &pb.ResponseHeader{}, Events: []*mvccpb.Event{{
		Type: mvccpb.Event_DELETE,
		Kv:   &mvccpb.KeyValue{Key: create.Key, ModRevision: create.StartRevision + 1},
	}}})
	<-stream.Context().Done()
	return nil
}

// serve returns a Store backed by f, and its client.
func serve(t *testing.T, f forgetful) (*Store, *client.Client) {
	t.Helper()
	if f.watched == nil {
		f.watched = new(atomic.Bool)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterKVServer(server, f)
	pb.RegisterLeaseServer(server, f)
	pb.RegisterWatchServer(server, f)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	conn, err := client.Open(client.Config{Endpoints: []string{l.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	s := New(Config{
		Keys: 2, ValueMin: 16, ValueMax: 16, Prefix: "hammer/", Verify: true,
		Distribution: Uniform,
	}, []*client.Client{conn}, 1)
	return s, conn
}

// TestLostLeasesAreRecorded checks that a lost lease is recorded whether a put, a watch event or a
// revoke reveals it. A failed keep-alive is no proof.
func TestLostLeasesAreRecorded(t *testing.T) {
	for _, knows := range []bool{false, true} {
		watched := new(atomic.Bool)
		s, conn := serve(t, forgetful{knows: knows, watched: watched})
		l, err := s.probe(t.Context(), conn)
		if err != nil || l.Gone == 0 || watched.Load() != knows {
			t.Errorf("a probe whose lease is lost (%v): %+v, %v", knows, l, err)
		}
	}
	const ttl = 30 // less than the requested TTL
	s, _ := serve(t, forgetful{ttl: ttl})
	c := s.Client(0)
	for range 3 {
		_ = c.doLease(t.Context()) // the last call is rejected
	}
	if len(s.leases) != 1 || s.leases[0].TTL != ttl*time.Second || s.leases[0].Gone == 0 {
		t.Errorf("recorded: %+v", s.leases)
	}
	if v := checker.Check(s.History()); v.OK() || v.Violations[0].Check != "leases" {
		t.Errorf("%+v", v.Violations)
	}
}

// TestIncompleteResponses checks that responses with missing fields are verified like any other.
func TestIncompleteResponses(t *testing.T) {
	s, conn := serve(t, forgetful{})
	if err := s.Client(0).doTxn(t.Context()); err != nil {
		t.Error(err)
	}
	if there, _, err := s.keyExists(t.Context(), conn, checker.Lease{ID: 7}); there || err != nil {
		t.Errorf("a key that is missing from the response exists: %v, %v", there, err)
	}
	if v := checker.Check(s.History()); v.OK() || v.Violations[0].Check != "snapshots" {
		t.Errorf("%+v", v.Violations)
	}
}

// TestWatchersThatBeginTooLate checks that a watch that skips its start revision is a violation.
func TestWatchersThatBeginTooLate(t *testing.T) {
	s, _ := serve(t, forgetful{})
	if err := s.Client(0).doWatch(t.Context()); err != nil {
		t.Fatal(err)
	}
	found := false
	for _, v := range checker.Check(s.History()).Violations {
		found = found || v.Check == "watch"
	}
	if !found {
		t.Error("no watch violation was found")
	}
}

// TestReadBackRetries checks that the final read is retried during a leader election.
func TestReadBackRetries(t *testing.T) {
	reads := new(atomic.Int64)
	s, conn := serve(t, forgetful{reads: reads})
	s.members = []*client.Client{conn}
	if err := s.readAll(t.Context()); err != nil || reads.Load() != 2 {
		t.Errorf("%d reads: %v", reads.Load(), err)
	}
}

// TestReadBackFailureIsReported checks that an endpoint that cannot be read causes an error.
func TestReadBackFailureIsReported(t *testing.T) {
	s, conn := serve(t, forgetful{})
	s.members = []*client.Client{conn}
	if err := s.readAll(t.Context()); err == nil || !strings.Contains(err.Error(), "endpoint 1") {
		t.Errorf("a store without reads: %v", err)
	}
}
