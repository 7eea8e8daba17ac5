package client

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// fakeMember serves Put and Range with the result of answer, and counts the calls.
type fakeMember struct {
	pb.UnimplementedKVServer
	endpoint string
	server   *grpc.Server
	calls    atomic.Int64
	answer   func(ctx context.Context) error
}

func (f *fakeMember) Put(ctx context.Context, _ *pb.PutRequest) (*pb.PutResponse, error) {
	f.calls.Add(1)
	if err := f.answer(ctx); err != nil {
		return nil, err
	}
	return &pb.PutResponse{}, nil
}

func (f *fakeMember) Range(ctx context.Context, _ *pb.RangeRequest) (*pb.RangeResponse, error) {
	f.calls.Add(1)
	if err := f.answer(ctx); err != nil {
		return nil, err
	}
	return &pb.RangeResponse{}, nil
}

// startFake starts a fakeMember. With a nil answer, all requests succeed. others can register
// additional services.
func startFake(
	t *testing.T, answer func(ctx context.Context) error, others ...func(*grpc.Server),
) *fakeMember {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if answer == nil {
		answer = func(context.Context) error { return nil }
	}
	f := &fakeMember{endpoint: listener.Addr().String(), server: grpc.NewServer(), answer: answer}
	pb.RegisterKVServer(f.server, f)
	for _, register := range others {
		register(f.server)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = f.server.Serve(listener)
	}()
	t.Cleanup(func() {
		f.server.Stop()
		<-done
	})
	return f
}

// deadEndpoint returns an address that refuses connections. An accepted connection keeps the port
// in use, so that the kernel does not assign it to another listener during the test.
func deadEndpoint(t *testing.T) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	dialed, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dialed.Close() })
	accepted, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { accepted.Close() })
	return listener.Addr().String()
}

// silentEndpoint returns an address that accepts connections but never responds, like a member
// stopped by SIGSTOP.
func silentEndpoint(t *testing.T) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	return listener.Addr().String()
}

func open(t *testing.T, endpoints ...string) *Client {
	t.Helper()
	return openWithTimeout(t, time.Minute, endpoints...)
}

// shortTimeout is a connect timeout for silent endpoints only. A live member can exceed it.
const shortTimeout = 100 * time.Millisecond

func openWithTimeout(t *testing.T, connectTimeout time.Duration, endpoints ...string) *Client {
	t.Helper()
	c, err := Open(Config{Endpoints: endpoints, ConnectTimeout: connectTimeout})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func testContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	t.Cleanup(cancel)
	return ctx
}

// manualDeadline is a context whose deadline expires when the channel is closed.
type manualDeadline chan struct{}

func (manualDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }
func (manualDeadline) Value(any) any               { return nil }
func (d manualDeadline) Done() <-chan struct{}     { return d }

func (d manualDeadline) Err() error {
	select {
	case <-d:
		return context.DeadlineExceeded
	default:
		return nil
	}
}

func put(ctx context.Context, c *Client) error {
	_, err := c.Put(ctx, &pb.PutRequest{Key: []byte("k")})
	return err
}

func TestNextMemberWhenNothingWasSent(t *testing.T) {
	for name, unreachable := range map[string]func(*testing.T) string{
		"refused": deadEndpoint, "silent": silentEndpoint,
	} {
		t.Run(name, func(t *testing.T) {
			alive := startFake(t, nil)
			c := open(t, unreachable(t), alive.endpoint)
			// Only the unreachable member gets the short timeout.
			short := openWithTimeout(t, shortTimeout, c.Endpoints()...)
			c.members[0], short.members[0] = short.members[0], c.members[0]
			if err := put(testContext(t), c); err != nil {
				t.Fatalf("put: %v", err)
			}
			if _, err := c.Range(testContext(t), &pb.RangeRequest{}); err != nil {
				t.Fatalf("range: %v", err)
			}
			if n := alive.calls.Load(); n != 2 {
				t.Fatalf("the live member got %d requests, want 2", n)
			}
		})
	}
}

func TestSentWriteIsNotRepeated(t *testing.T) {
	var breaking *fakeMember
	breaking = startFake(t, func(ctx context.Context) error {
		go breaking.server.Stop() // break the connection while the request is in flight
		<-ctx.Done()
		return ctx.Err()
	})
	second := startFake(t, nil)
	c := open(t, breaking.endpoint, second.endpoint)
	err := put(testContext(t), c)
	if !errors.Is(err, ErrUnknown) {
		t.Fatalf("put whose connection broke: %v, want ErrUnknown", err)
	}
	if n := second.calls.Load(); n != 0 {
		t.Fatalf("the write was sent to a second member %d times", n)
	}
}

func TestReadIsRepeatedAtTheNextMember(t *testing.T) {
	first := startFake(t, func(context.Context) error {
		return status.Error(codes.Unavailable, "etcdserver: no leader")
	})
	second := startFake(t, nil)
	c := open(t, first.endpoint, second.endpoint)
	for range 2 {
		if _, err := c.Range(testContext(t), &pb.RangeRequest{}); err != nil {
			t.Fatal(err)
		}
	}
	if a, b := first.calls.Load(), second.calls.Load(); a != 1 || b != 2 {
		t.Fatalf("first member got %d requests, second %d; want 1 and 2 (the last responder is "+
			"tried first)", a, b)
	}
}

// TestReadFailsOverFromCorruptMember checks that a read rejected by a corrupt member is served by
// another.
func TestReadFailsOverFromCorruptMember(t *testing.T) {
	corrupt := startFake(t, func(context.Context) error { return rpctypes.ErrGRPCCorrupt })
	second := startFake(t, nil)
	if _, err := open(t, corrupt.endpoint, second.endpoint).Range(testContext(t),
		&pb.RangeRequest{}); err != nil {
		t.Error(err)
	}
	if _, err := open(t, corrupt.endpoint).Range(testContext(t),
		&pb.RangeRequest{}); status.Code(err) != codes.DataLoss {
		t.Errorf("with no other member: %v", err)
	}
}

// TestHungMemberIsSkipped checks that only one request times out on a hung member.
func TestHungMemberIsSkipped(t *testing.T) {
	short := make(manualDeadline)
	var first *fakeMember
	first = startFake(t, func(ctx context.Context) error {
		if first.calls.Load() > 2 {
			return status.Error(codes.Internal, "unexpected request")
		}
		if first.calls.Load() == 2 {
			close(short)
			<-ctx.Done()
		}
		return ctx.Err()
	})
	second := startFake(t, nil)
	c := open(t, first.endpoint, second.endpoint)
	for n, want := range []codes.Code{codes.OK, codes.DeadlineExceeded, codes.OK} {
		ctx := testContext(t)
		if want != codes.OK {
			ctx = short
		}
		if _, err := c.Range(ctx, &pb.RangeRequest{}); status.Code(err) != want {
			t.Errorf("request %d: %v, want %v", n+1, err, want)
		}
	}
}

// TestWriteAvoidsPartitionedMember checks that after a write fails with Unavailable, the next one
// goes to another member, which may have a leader.
func TestWriteAvoidsPartitionedMember(t *testing.T) {
	for _, message := range []string{"etcdserver: no leader", "etcdserver: request timed out"} {
		first := startFake(t, func(context.Context) error {
			return status.Error(codes.Unavailable, message)
		})
		second := startFake(t, nil)
		c := open(t, first.endpoint, second.endpoint)
		if err := put(testContext(t), c); status.Code(err) != codes.Unavailable {
			t.Fatalf("write to the partitioned member: %v", err)
		}
		if err := put(testContext(t), c); err != nil {
			t.Errorf("retry after %q: %v", message, err)
		}
	}
}

// TestFailoverAdvancesOnce checks that a member is not skipped merely because an earlier member
// used up most of the request's deadline.
func TestFailoverAdvancesOnce(t *testing.T) {
	first := startFake(t, func(context.Context) error {
		return status.Error(codes.Unavailable, "etcdserver: no leader")
	})
	short := make(manualDeadline)
	var second *fakeMember
	second = startFake(t, func(ctx context.Context) error {
		if second.calls.Load() == 1 {
			close(short)
			<-ctx.Done()
		}
		return ctx.Err()
	})
	c := open(t, first.endpoint, second.endpoint)
	if _, err := c.Range(short, &pb.RangeRequest{}); err == nil {
		t.Fatal("request to a hung member succeeded")
	}
	if _, err := c.Range(testContext(t), &pb.RangeRequest{}); err != nil {
		t.Fatal(err)
	}
	if a, b := first.calls.Load(), second.calls.Load(); a != 1 || b != 2 {
		t.Errorf("the partitioned member got %d requests and the other %d, want 1 and 2", a, b)
	}
}

func TestErrorKinds(t *testing.T) {
	for _, c := range []struct {
		name    string
		code    codes.Code
		message string
		unknown bool
	}{
		{"refused by the server", codes.InvalidArgument, "etcdserver: request is too large", false},
		{"no leader", codes.Unavailable, "etcdserver: no leader", false},
		{"overload", codes.ResourceExhausted, "etcdserver: too many requests", false},
		{
			"rejected membership change", codes.Unknown,
			"etcdserver: re-configuration failed due to not enough started members", false,
		},
		{"timed out in the server", codes.Unavailable, "etcdserver: request timed out", true},
		{"deadline", codes.DeadlineExceeded, "context deadline exceeded", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := startFake(t,
				func(context.Context) error { return status.Error(c.code, c.message) })
			err := put(testContext(t), open(t, f.endpoint))
			if err == nil || errors.Is(err, ErrUnknown) != c.unknown ||
				errors.Is(err, ErrUnreachable) {
				t.Fatalf("got %v; unknown %v, want %v", err, errors.Is(err, ErrUnknown), c.unknown)
			}
			if s, ok := status.FromError(err); !ok || s.Code() != c.code {
				t.Fatalf("%v has code %v, want %v", err, status.Code(err), c.code)
			}
			if strings.Contains(err.Error(), "rpc error") {
				t.Fatalf("message %q has grpc's prefix", err)
			}
		})
	}
}

func TestUnreachable(t *testing.T) {
	a, b := deadEndpoint(t), deadEndpoint(t)
	c := open(t, "http://"+a, b)
	err := put(testContext(t), c)
	want := "no member reachable at http://" + a + ", " + b + " (connection refused)"
	if !errors.Is(err, ErrUnreachable) || errors.Is(err, ErrUnknown) || err.Error() != want {
		t.Fatalf("got %v\nwant %s", err, want)
	}
	hung := silentEndpoint(t)
	want = "no member reachable at " + hung + " (timed out)"
	c = openWithTimeout(t, shortTimeout, hung)
	if err := put(testContext(t), c); err == nil || err.Error() != want {
		t.Fatalf("got %v\nwant %s", err, want)
	}
}

func TestDeadlineBeforeAnythingWasSent(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	c, err := Open(Config{Endpoints: []string{silentEndpoint(t)}, ConnectTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := put(ctx, c); !errors.Is(err, ErrUnreachable) ||
		!strings.Contains(err.Error(), "timed out") {
		t.Fatalf("got %v, want ErrUnreachable with a timeout", err)
	}
}

func TestParseEndpoint(t *testing.T) {
	for endpoint, want := range map[string]string{
		"127.0.0.1:2379":        "127.0.0.1:2379",
		"http://127.0.0.1:2379": "127.0.0.1:2379",
		"http://host:1/":        "host:1",
		"[::1]:2379":            "[::1]:2379",
		"https://host:1":        "host:1",
		"unix://a/b.sock":       "a/b.sock",
		"unixs:///a/b.sock":     "/a/b.sock",
	} {
		if got, err := ParseEndpoint(endpoint); got != want || err != nil {
			t.Errorf("%q: got %q, %v; want %q", endpoint, got, err, want)
		}
	}
	for _, endpoint := range []string{
		"", "host", "host:", ":2379", "http://host", "https://host", "http://host:1/path",
		"unix://", "https://host:1/path",
		"host:0", "host:65536", "host:port", "http://user@host:1", "http://%zz", "ftp://host:1",
	} {
		if got, err := ParseEndpoint(endpoint); err == nil {
			t.Errorf("%q: got %q, want an error", endpoint, got)
		}
	}
}

func TestOpenRefusesTooManyEndpoints(t *testing.T) {
	if _, err := Open(Config{}); err == nil {
		t.Error("Open accepted an empty endpoint list")
	}
	many := make([]string, MaxEndpoints+1)
	for i := range many {
		many[i] = "host:1"
	}
	if _, err := Open(Config{Endpoints: many}); err == nil {
		t.Errorf("%d endpoints were accepted", len(many))
	}
}
