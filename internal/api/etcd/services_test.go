package etcd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kvorum/kvorum/internal/api/grpcserver"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/kv/watch"
	"github.com/kvorum/kvorum/internal/member/request"
	"github.com/kvorum/kvorum/internal/util/assert"
)

// fakeMember records each call and responds with a revision that identifies the method, or with
// err.
type fakeMember struct {
	KeyService // nil; the tests of history and quotas use a real member
	pb.UnsafeAuthServer
	pb.UnsafeClusterServer
	fakeLeases
	err      error
	noLeader bool
	learner  bool
	errors   []string // of Status
	called   []string
	// leaderless is closed to simulate a prolonged loss of the leader.
	leaderless chan struct{}
	hub        *watch.Hub
	hubOnce    sync.Once
}

// Revisions that identify the method in a response.
const (
	revRange = iota + 1
	revRangeStream
	revPut
	revDelete
	revTxn
	revCompact
	revMembers
	revStatus
	revAlarm
	revDefragment
	revHash
	revHashKV
	revMoveLeader
	revDowngrade
)

func (m *fakeMember) header(name string, rev int64) *pb.ResponseHeader {
	m.called = append(m.called, name)
	return &pb.ResponseHeader{Revision: rev}
}

func (m *fakeMember) Range(_ context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	return &pb.RangeResponse{Header: m.header("Range "+string(r.Key), revRange)}, m.err
}

func (m *fakeMember) RangeStream(
	_ context.Context, r *pb.RangeRequest, send func(*pb.RangeStreamResponse) error,
) error {
	resp := &pb.RangeResponse{Header: m.header("RangeStream "+string(r.Key), revRangeStream)}
	for range 2 {
		if err := send(&pb.RangeStreamResponse{RangeResponse: resp}); err != nil {
			return err
		}
	}
	return m.err
}

func (m *fakeMember) Put(_ context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	return &pb.PutResponse{Header: m.header("Put "+string(r.Key), revPut)}, m.err
}

func (m *fakeMember) DeleteRange(
	_ context.Context, r *pb.DeleteRangeRequest,
) (*pb.DeleteRangeResponse, error) {
	return &pb.DeleteRangeResponse{Header: m.header("DeleteRange "+string(r.Key), revDelete)}, m.err
}

func (m *fakeMember) Txn(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error) {
	return &pb.TxnResponse{Header: m.header("Txn", revTxn)}, m.err
}

func (m *fakeMember) Cleanup(func(context.Context) error) <-chan struct{} { return nil }

func (m *fakeMember) Compact(
	context.Context, *pb.CompactionRequest,
) (*pb.CompactionResponse, error) {
	return &pb.CompactionResponse{Header: m.header("Compact", revCompact)}, m.err
}

func (m *fakeMember) MemberList(
	context.Context, *pb.MemberListRequest,
) (*pb.MemberListResponse, error) {
	return &pb.MemberListResponse{Header: m.header("MemberList", revMembers)}, m.err
}

func (m *fakeMember) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	return &pb.StatusResponse{
		Header: m.header("Status", revStatus), Errors: slices.Clone(m.errors),
	}, m.err
}

func (m *fakeMember) Snapshot(_ context.Context, send func(*pb.SnapshotResponse) error) error {
	for left := range uint64(3) {
		if err := send(&pb.SnapshotResponse{
			RemainingBytes: 2 - left, Blob: []byte("piece"), Version: "Snapshot",
		}); err != nil {
			return err
		}
	}
	return m.err
}

func (m *fakeMember) Alarm(context.Context, *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	return &pb.AlarmResponse{Header: m.header("Alarm", revAlarm)}, m.err
}

func (m *fakeMember) Defragment(
	context.Context, *pb.DefragmentRequest,
) (*pb.DefragmentResponse, error) {
	return &pb.DefragmentResponse{Header: m.header("Defragment", revDefragment)}, m.err
}

func (m *fakeMember) Hash(context.Context, *pb.HashRequest) (*pb.HashResponse, error) {
	return &pb.HashResponse{Header: m.header("Hash", revHash)}, m.err
}

func (m *fakeMember) HashKV(_ context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	return &pb.HashKVResponse{Header: m.header("HashKV", r.Revision)}, m.err
}

func (m *fakeMember) MoveLeader(
	_ context.Context, r *pb.MoveLeaderRequest,
) (*pb.MoveLeaderResponse, error) {
	return &pb.MoveLeaderResponse{Header: m.header("MoveLeader", int64(r.TargetID))}, m.err
}

func (m *fakeMember) Downgrade(
	context.Context, *pb.DowngradeRequest,
) (*pb.DowngradeResponse, error) {
	return &pb.DowngradeResponse{Header: m.header("Downgrade", revDowngrade)}, m.err
}

func (m *fakeMember) HasLeader() bool { return !m.noLeader }
func (m *fakeMember) IsLearner() bool { return m.learner }

const testMaxRequestBytes = 64 << 10

// inline is set if the transport starts requests inline, as it does unless tracing or debug logging
// is enabled. The package's tests run in both modes.
var inline bool

func TestMain(m *testing.M) {
	assert.Enable()
	for _, inline = range []bool{false, true} {
		if code := m.Run(); code != 0 {
			fmt.Fprintf(os.Stderr, "failed with inline calls = %t\n", inline)
			os.Exit(code)
		}
	}
}

// noopObserver enables inline calls without observing them.
type noopObserver struct{}

func (noopObserver) CallBegun(string, metadata.MD) bool { return false }
func (noopObserver) CallEnded(string, time.Time, error) {}

// open serves m in memory and returns a connection to it.
func open(t *testing.T, m *Member) (*grpc.ClientConn, *grpcserver.Server, *Services) {
	t.Helper()
	return openWith(t, m, Options{}, grpc.EmptyDialOption{})
}

func openWith(
	t *testing.T, m *Member, o Options, dial grpc.DialOption,
) (*grpc.ClientConn, *grpcserver.Server, *Services) {
	t.Helper()
	o.MaxRequestBytes = testMaxRequestBytes
	if inline {
		o.Observer = noopObserver{}
	}
	g := NewServer(m, o)
	services := Register(g, m)
	l := bufconn.Listen(1 << 20)
	served := make(chan error, 1)
	go func() { served <- g.Serve(l) }()
	t.Cleanup(func() {
		g.Stop()
		if err := <-served; err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			t.Error(err)
		}
	})
	conn, err := grpc.NewClient("passthrough:memory", dial,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return l.DialContext(ctx)
		}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn, g, services
}

type withHeader interface{ GetHeader() *pb.ResponseHeader }

// unary returns calls of the unary methods, keyed by the name that fakeMember records.
func unary(ctx context.Context, conn *grpc.ClientConn) map[string]func() (withHeader, error) {
	k := []byte("k")
	kv, cluster, maintenance := pb.NewKVClient(conn), pb.NewClusterClient(conn),
		pb.NewMaintenanceClient(conn)
	return map[string]func() (withHeader, error){
		"Range k": func() (withHeader, error) {
			return kv.Range(ctx,
				&pb.RangeRequest{Key: k})
		},
		"Put k": func() (withHeader, error) { return kv.Put(ctx, &pb.PutRequest{Key: k}) },
		"DeleteRange k": func() (withHeader, error) {
			return kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: k})
		},
		"Txn":     func() (withHeader, error) { return kv.Txn(ctx, &pb.TxnRequest{}) },
		"Compact": func() (withHeader, error) { return kv.Compact(ctx, &pb.CompactionRequest{}) },
		"MemberList": func() (withHeader, error) {
			return cluster.MemberList(ctx, &pb.MemberListRequest{})
		},
		"Status": func() (withHeader, error) {
			return maintenance.Status(ctx, &pb.StatusRequest{})
		},
		"Alarm": func() (withHeader, error) {
			return maintenance.Alarm(ctx,
				&pb.AlarmRequest{})
		},
		"Defragment": func() (withHeader, error) {
			return maintenance.Defragment(ctx, &pb.DefragmentRequest{})
		},
		"Hash": func() (withHeader, error) { return maintenance.Hash(ctx, &pb.HashRequest{}) },
		"HashKV": func() (withHeader, error) {
			return maintenance.HashKV(ctx, &pb.HashKVRequest{Revision: revHashKV})
		},
		"MoveLeader": func() (withHeader, error) {
			return maintenance.MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: revMoveLeader})
		},
		"Downgrade": func() (withHeader, error) {
			return maintenance.Downgrade(ctx, &pb.DowngradeRequest{})
		},
	}
}

func TestMethodsReachTheMember(t *testing.T) {
	m := &fakeMember{}
	conn, _, _ := open(t, allOf(m))
	revisions := map[string]int64{
		"Range k": revRange, "Put k": revPut, "DeleteRange k": revDelete, "Txn": revTxn,
		"Compact":    revCompact,
		"MemberList": revMembers, "Status": revStatus, "Alarm": revAlarm,
		"Defragment": revDefragment, "Hash": revHash, "HashKV": revHashKV,
		"MoveLeader": revMoveLeader, "Downgrade": revDowngrade,
	}
	for name, call := range unary(t.Context(), conn) {
		m.called = nil
		resp, err := call()
		if err != nil || resp.GetHeader().GetRevision() != revisions[name] ||
			!slices.Equal(m.called, []string{name}) {
			t.Errorf("%s: called %q, response %v, %v", name, m.called, resp, err)
		}
	}
}

func TestErrorsAreTranslated(t *testing.T) {
	m := &fakeMember{err: store.ErrCompacted}
	conn, _, _ := open(t, allOf(m))
	for name, call := range unary(t.Context(), conn) {
		if _, err := call(); !sameStatus(err, rpctypes.ErrGRPCCompacted) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func sameStatus(err, want error) bool {
	a, b := status.Convert(err), status.Convert(want)
	return a.Code() == b.Code() && a.Message() == b.Message()
}

func TestRangeStream(t *testing.T) {
	m := &fakeMember{err: store.ErrFutureRev}
	conn, _, _ := open(t, allOf(m))
	stream, err := pb.NewKVClient(conn).RangeStream(t.Context(), &pb.RangeRequest{Key: []byte("k")})
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		resp, err := stream.Recv()
		if err != nil || resp.RangeResponse.Header.Revision != revRangeStream {
			t.Fatalf("%v, %v", resp, err)
		}
	}
	if _, err := stream.Recv(); !sameStatus(err, rpctypes.ErrGRPCFutureRev) {
		t.Errorf("ended with %v", err)
	}
	m.err = nil
	if stream, err = pb.NewKVClient(conn).RangeStream(t.Context(), &pb.RangeRequest{}); err != nil {
		t.Fatal(err)
	}
	for err == nil {
		_, err = stream.Recv()
	}
	if !errors.Is(err, io.EOF) {
		t.Errorf("ended with %v", err)
	}
}

// Without a leader, require-leader requests fail immediately and other requests are served.
func TestRequireLeader(t *testing.T) {
	m := &fakeMember{noLeader: true}
	conn, _, _ := open(t, allOf(m))
	requiring := metadata.AppendToOutgoingContext(t.Context(), rpctypes.MetadataRequireLeaderKey,
		rpctypes.MetadataHasLeader)
	for name, call := range unary(requiring, conn) {
		if _, err := call(); !sameStatus(err, rpctypes.ErrGRPCNoLeader) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if len(m.called) != 0 {
		t.Errorf("called %q without a leader", m.called)
	}
	for name, call := range unary(t.Context(), conn) {
		if _, err := call(); err != nil {
			t.Errorf("%s: %v without require-leader", name, err)
		}
	}
	m.noLeader = false
	for name, call := range unary(requiring, conn) {
		if _, err := call(); err != nil {
			t.Errorf("%s: %v with a leader", name, err)
		}
	}
}

// A slightly oversized request reaches the member and gets etcd's error. A much larger one gets
// gRPC's.
func TestMessageSizes(t *testing.T) {
	m := &fakeMember{err: request.ErrRequestTooLarge}
	conn, _, _ := open(t, allOf(m))
	kv := pb.NewKVClient(conn)
	put := func(n int) error {
		_, err := kv.Put(t.Context(), &pb.PutRequest{Value: make([]byte, n)})
		return err
	}
	if err := put(testMaxRequestBytes + messageOverheadBytes - 100); !sameStatus(err,
		rpctypes.ErrGRPCRequestTooLarge) {
		t.Errorf("a little too large: %v", err)
	}
	called := len(m.called)
	if err := put(testMaxRequestBytes + messageOverheadBytes +
		1); status.Code(err) != codes.ResourceExhausted || len(m.called) != called {
		t.Errorf("much too large: %v", err)
	}
}

func TestMetadataIsBounded(t *testing.T) {
	m := &fakeMember{}
	conn, _, _ := open(t, allOf(m))
	ctx := metadata.AppendToOutgoingContext(t.Context(), "filler",
		strings.Repeat("x", maxHeaderBytes))
	if _, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{}); err == nil || len(m.called) != 0 {
		t.Errorf("%v, called %q", err, m.called)
	}
}

func TestHealth(t *testing.T) {
	conn, _, services := open(t, allOf(&fakeMember{}))
	check := func() healthpb.HealthCheckResponse_ServingStatus {
		resp, err := healthpb.NewHealthClient(conn).Check(t.Context(),
			&healthpb.HealthCheckRequest{})
		if err != nil {
			t.Fatal(err)
		}
		return resp.Status
	}
	if got := check(); got != healthpb.HealthCheckResponse_SERVING {
		t.Errorf("health is %v", got)
	}
	services.Stop()
	if got := check(); got != healthpb.HealthCheckResponse_NOT_SERVING {
		t.Errorf("health is %v after Stop", got)
	}
}

func TestServices(t *testing.T) {
	_, g, _ := open(t, allOf(&fakeMember{}))
	var got []string
	for name := range g.GetServiceInfo() {
		got = append(got, name)
	}
	slices.Sort(got)
	want := []string{
		"etcdserverpb.Auth", "etcdserverpb.Cluster", "etcdserverpb.KV", "etcdserverpb.Lease",
		"etcdserverpb.Maintenance", "etcdserverpb.Watch", "grpc.health.v1.Health",
		"grpc.reflection.v1.ServerReflection", "grpc.reflection.v1alpha.ServerReflection",
		"kvorum.v1.DryRun", "kvorum.v1.History", "kvorum.v1.Members", "kvorum.v1.Past",
		"kvorum.v1.Quotas", "kvorum.v1.Sizes", "kvorum.v1.Undo", "kvorum.v1.Witnesses",
		"v3electionpb.Election", "v3lockpb.Lock",
	}
	if !slices.Equal(got, want) {
		t.Errorf("registered services: %q, want %q", got, want)
	}
}

func (m *fakeMember) MemberAdd(
	context.Context, *pb.MemberAddRequest,
) (*pb.MemberAddResponse, error) {
	m.called = append(m.called, "MemberAdd")
	return &pb.MemberAddResponse{}, m.err
}

func (m *fakeMember) MemberRemove(
	context.Context, *pb.MemberRemoveRequest,
) (*pb.MemberRemoveResponse, error) {
	m.called = append(m.called, "MemberRemove")
	return &pb.MemberRemoveResponse{}, m.err
}

func (m *fakeMember) MemberUpdate(
	context.Context, *pb.MemberUpdateRequest,
) (*pb.MemberUpdateResponse, error) {
	m.called = append(m.called, "MemberUpdate")
	return &pb.MemberUpdateResponse{}, m.err
}

func (m *fakeMember) MemberPromote(
	context.Context, *pb.MemberPromoteRequest,
) (*pb.MemberPromoteResponse, error) {
	m.called = append(m.called, "MemberPromote")
	return &pb.MemberPromoteResponse{}, m.err
}

// TestClusterServiceForwards checks that each method reaches the member and that its error is
// converted to etcd's.
func TestClusterServiceForwards(t *testing.T) {
	m := &fakeMember{err: store.ErrPeerURLExists}
	conn, _, _ := open(t, allOf(m))
	c := pb.NewClusterClient(conn)
	calls := []func() error{
		func() error { _, err := c.MemberAdd(t.Context(), &pb.MemberAddRequest{}); return err },
		func() error {
			_, err := c.MemberRemove(t.Context(), &pb.MemberRemoveRequest{})
			return err
		},
		func() error {
			_, err := c.MemberUpdate(t.Context(), &pb.MemberUpdateRequest{})
			return err
		},
		func() error {
			_, err := c.MemberPromote(t.Context(), &pb.MemberPromoteRequest{})
			return err
		},
	}
	for _, call := range calls {
		if err := call(); !errors.Is(rpctypes.Error(err), rpctypes.ErrPeerURLExist) {
			t.Errorf("got %v", err)
		}
	}
	if got := strings.Join(m.called, " "); got != "MemberAdd MemberRemove MemberUpdate "+
		"MemberPromote" {
		t.Errorf("called %s", got)
	}
}

// allOf returns a Member whose services are all served by one fake.
func allOf(m interface {
	Local
	Pipeline
	pb.AuthServer
	KeyService
	WatchService
	LeaseService
	ClusterService
	MaintenanceService
	SnapshotService
	MonitorService
}) *Member {
	return &Member{
		Local: m, Requests: m, Accounts: m, Keys: m, Watches: m, Leases: m, Cluster: m,
		Maintenance: m, Snapshots: m, Monitor: m,
	}
}
