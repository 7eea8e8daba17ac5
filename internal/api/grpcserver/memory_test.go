package grpcserver

import (
	"bytes"
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/internal/util/budget"
)

// serveInMemory runs a server without a network, for tests in a synctest bubble.
func serveInMemory(t *testing.T, cfg Config) *bufconn.Listener {
	s := NewServer(cfg)
	s.RegisterService(&echoDesc, echoServer{})
	pb.RegisterKVServer(s, pb.UnimplementedKVServer{})
	l := bufconn.Listen(256 << 10)
	go func() { _ = s.Serve(l) }()
	t.Cleanup(s.Stop)
	return l
}

func dialInMemory(t *testing.T, l *bufconn.Listener) *grpc.ClientConn {
	c, err := grpc.NewClient("passthrough:///test", grpc.WithStaticStreamWindowSize(64<<10),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return l.DialContext(ctx)
		}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// openUnread opens streams that send until they block, and never read.
func openUnread(t *testing.T, c *grpc.ClientConn, streams int) {
	for range streams {
		st, err := c.NewStream(t.Context(), &echoDesc.Streams[0], "/test.Echo/Stream")
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			for st.SendMsg(wrapperspb.Bytes(make([]byte, 16<<10))) == nil {
			}
		}()
		synctest.Wait()
	}
}

func TestUnreadStreamsDoNotBlockOtherCalls(t *testing.T) {
	for name, cfg := range map[string]Config{
		"connection window": {ConnWindowBytes: 2 << 20},
		"queued responses":  {MaxQueuedBytes: 100 << 10},
		"unread messages":   {MaxUnreadBytes: 4 << 20},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := dialInMemory(t, serveInMemory(t, cfg))
			openUnread(t, c, 4)
			<-time.After(2 * DefaultStallTimeout)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			for i := range 5 {
				if _, err := call(ctx, c, strings.Repeat("x", 1<<20)); err != nil {
					t.Fatalf("%s: call %d: %v", name, i, err)
				}
			}
		})
	}
}

func TestConnectionsShareTheRequestBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		requests, responses := budget.New(4<<20), budget.New(64<<20)
		l := serveInMemory(t, Config{Requests: requests, Responses: responses})
		for range 8 {
			openUnread(t, dialInMemory(t, l), 1)
		}
		if used := requests.Used(); used > requests.Limit()+chargeStep {
			t.Errorf("unread streams hold %d bytes", used)
		}
		c, large := dialInMemory(t, l), strings.Repeat("x", 1<<20)
		if _, err := call(t.Context(), c, "small"); err != nil {
			t.Errorf("a small call: %v", err)
		}
		<-time.After(2 * DefaultStallTimeout)
		_, _ = call(t.Context(), c, large) // the shortage resets the stalled streams
		synctest.Wait()
		if _, err := call(t.Context(), c, large); err != nil {
			t.Errorf("a large call after the streams have stalled: %v", err)
		}
		synctest.Wait()
		if requests.Used() != 0 || responses.Used() != 0 {
			t.Errorf("%d and %d bytes were not released", requests.Used(), responses.Used())
		}
	})
}

func TestStalledStreamsYieldToMemoryPressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		responses := budget.New(4 << 20)
		l := serveInMemory(t, Config{Responses: responses})
		stalled, allowed := dialInMemory(t, l), responses.Limit()/pressureShare
		if openUnread(t, stalled, 16); responses.Used() < 3*allowed/2 {
			t.Fatalf("the stalled streams hold only %d bytes", responses.Used())
		}
		responses.SetPressure(true)
		<-time.After(DefaultStallTimeout / 4)
		if used := responses.Used(); used > allowed/2 {
			t.Errorf("streams that stalled before the pressure hold %d bytes", used)
		}
		for range 16 {
			st, err := stalled.NewStream(t.Context(), &echoDesc.Streams[0], "/test.Echo/Stream")
			if err != nil {
				t.Fatal(err)
			}
			_ = st.SendMsg(wrapperspb.Bytes(make([]byte, allowed/4))) // the stream may be reset
			synctest.Wait()
		}
		if responses.Used() > allowed+allowed/4 {
			t.Errorf("streams that stalled under pressure hold %d bytes", responses.Used())
		}
		if _, err := call(t.Context(), dialInMemory(t, l), strings.Repeat("x", 1<<20)); err != nil {
			t.Errorf("another client: %v", err)
		}
	})
}

func TestAdmittedMessageIsNotRejectedHalfway(t *testing.T) {
	requests := budget.New(1 << 20)
	c := dialRaw(t, Config{Requests: requests})
	m := message(t, strings.Repeat("x", 3*maxFrameBytes))
	c.must(c.headers(1, "/test.Echo/Unary", false))
	for i, others := range []int64{requests.Limit(), 0, -requests.Limit()} {
		c.must(c.fr.WriteData(1, false, m[i*maxFrameBytes:][:maxFrameBytes]))
		small := uint32(3 + 2*i) // its response shows that the frame has been handled
		c.must(c.headers(small, "/test.Echo/Unary", false))
		c.must(c.fr.WriteData(small, true, message(t, "small")))
		c.status(small)
		requests.Add(others)
	}
	c.must(c.fr.WriteData(1, true, m[3*maxFrameBytes:]))
	if got := c.status(1); got != "0 " {
		t.Errorf("got status %q", got)
	}
}

func TestUnsentResponsesAreBounded(t *testing.T) {
	c := dialRaw(t, Config{Responses: budget.New(1 << 20)})
	c.must(c.headers(1, "/test.Echo/Unary", false))
	c.must(c.fr.WriteData(1, true, message(t, "large")))
	if got := c.status(1); got != "INTERNAL_ERROR" {
		t.Errorf("got %q, want a reset that means an unknown outcome", got)
	}
}

func TestExpansionIsChargedBeforeDecoding(t *testing.T) {
	deep := &pb.TxnRequest{}
	for range maxDepth {
		deep = &pb.TxnRequest{Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestTxn{RequestTxn: deep}},
		}}
	}
	emptyOps := func(n int) *pb.TxnRequest { // unknown fields are sent as they are
		req := &pb.TxnRequest{}
		req.ProtoReflect().SetUnknown(bytes.Repeat([]byte{2<<3 | 2, 0}, n))
		return req
	}
	synctest.Test(t, func(t *testing.T) {
		c := dialInMemory(t, serveInMemory(t, Config{Requests: budget.New(1 << 20)}))
		for name, test := range map[string]struct {
			req  *pb.TxnRequest
			want codes.Code
		}{
			"few elements":      {emptyOps(1000), codes.Unimplemented},
			"above the budget":  {emptyOps(10_000), codes.ResourceExhausted},
			"too many elements": {emptyOps(MaxElements + 1), codes.InvalidArgument},
			"too deep":          {deep, codes.InvalidArgument},
		} {
			for _, opts := range [][]grpc.CallOption{nil, {grpc.UseCompressor(gzip.Name)}} {
				_, err := pb.NewKVClient(c).Txn(t.Context(), test.req, opts...)
				if status.Code(err) != test.want {
					t.Errorf("%s: got %v, want %v", name, err, test.want)
				}
			}
		}
		_, err := call(t.Context(), c, strings.Repeat("x", 2<<20), grpc.UseCompressor(gzip.Name))
		if status.Code(err) != codes.ResourceExhausted {
			t.Errorf("a message that decompresses to more than the budget: %v", err)
		}
	})
}

func TestHandlersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dialInMemory(t, serveInMemory(t, Config{Handlers: new(oneSlot).of}))
		echo := func(ctx context.Context) error {
			st, err := c.NewStream(ctx, &echoDesc.Streams[0], "/test.Echo/Stream")
			if err != nil {
				return err
			}
			_ = st.SendMsg(wrapperspb.Bytes(nil)) // RecvMsg returns the error
			return st.RecvMsg(new(wrapperspb.BytesValue))
		}
		ctx, cancel := context.WithCancel(t.Context())
		first, second := echo(ctx), echo(ctx)
		cancel()
		synctest.Wait()
		third := echo(t.Context())
		if first != nil || status.Code(second) != codes.ResourceExhausted || third != nil {
			t.Errorf("got %v; %v; %v", first, second, third)
		}
	})
}

// FuzzCountElements checks that the decoder never allocates more messages than were counted.
func FuzzCountElements(f *testing.F) {
	f.Add([]byte{0x0a, 0, 0x12, 4, 0x22, 2, 0x1a, 0, 0x7b, 0x7c, 0x1a, 2, 0x0a, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		req := &pb.TxnRequest{}
		counted := countElements(req.ProtoReflect().Descriptor(), b, 0, 0)
		_ = proto.Unmarshal(b, req) // allocations before an error count too
		if made := nestedMessages(req.ProtoReflect()); made > counted {
			t.Errorf("%x: %d messages, %d counted", b, made, counted)
		}
	})
}

func nestedMessages(m protoreflect.Message) (n int) {
	for field, value := range m.Range {
		switch {
		case field.Message() == nil:
		case field.IsList():
			for i := range value.List().Len() {
				n += 1 + nestedMessages(value.List().Get(i).Message())
			}
		default:
			n += 1 + nestedMessages(value.Message())
		}
	}
	return n
}

// oneSlot implements budget.Slots.
type oneSlot struct{ taken atomic.Bool }

func (s *oneSlot) Acquire() bool { return !s.taken.Swap(true) }
func (s *oneSlot) Release()      { s.taken.Store(false) }

func (s *oneSlot) of(net.Addr) budget.Slots { return s }

// before returns interceptors that call f before each unary handler.
func before(f func(context.Context)) []grpc.UnaryServerInterceptor {
	return []grpc.UnaryServerInterceptor{func(
		ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
	) (any, error) {
		f(ctx)
		return handle(ctx, req)
	}}
}

func TestBurstWaitsForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dialInMemory(t, serveInMemory(t, Config{
			Requests: budget.New(2 << 20),
			Unary:    before(func(context.Context) { <-time.After(100 * time.Millisecond) }),
		}))
		var calls sync.WaitGroup
		var failed atomic.Int32
		for range 1000 {
			calls.Go(func() {
				if _, err := call(t.Context(), c, "small"); err != nil {
					failed.Add(1)
				}
			})
		}
		if calls.Wait(); failed.Load() > 0 {
			t.Errorf("%d calls failed", failed.Load())
		}
	})
}

func TestParkedCallsHoldNoReservation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		requests, responses, parked := budget.New(1<<20), budget.New(1<<20), new(atomic.Int32)
		c := dialInMemory(t, serveInMemory(t, Config{
			Requests: requests, Responses: responses, Unary: before(func(ctx context.Context) {
				if budget.FromContext(ctx).Use(ctx, 500<<10) == nil {
					Park(ctx)
					parked.Add(1)
				}
			}),
		}))
		for range 300 {
			go func() { _, _ = call(t.Context(), c, "wait") }() // ends with the test
			synctest.Wait()
		}
		if parked.Load() != 300 || responses.Used() != 0 || requests.NearlyFull() {
			t.Errorf("%d calls hold %d and %d bytes", parked.Load(), requests.Used(),
				responses.Used())
		}
	})
}
