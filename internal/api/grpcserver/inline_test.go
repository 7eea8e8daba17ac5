package grpcserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// batches completes inline calls in batches, as a Raft log does. A request of "usual" is not
// started inline, and one of "now" completes immediately.
type batches struct {
	mu      sync.Mutex
	open    chan struct{} // closed when the current batch completes
	begun   chan string
	gaveUp  chan error
	waits   chan struct{} // receives a value for each "endless" call that is waiting
	inlined int
}

func newBatches() *batches {
	return &batches{
		open: make(chan struct{}), begun: make(chan string, 1000), gaveUp: make(chan error, 1000),
		waits: make(chan struct{}, 1000),
	}
}

// end completes the calls started so far.
func (b *batches) end() {
	b.mu.Lock()
	defer b.mu.Unlock()
	close(b.open)
	b.open = make(chan struct{})
}

func (b *batches) begin(_ context.Context, _ metadata.MD, message []byte) Call {
	in := new(wrapperspb.BytesValue)
	if err := proto.Unmarshal(message, in); err != nil || string(in.Value) == "usual" {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inlined++
	c := &batchedCall{b: b, in: in, done: b.open}
	if string(in.Value) == "now" {
		c.done = make(chan struct{})
		close(c.done)
	}
	b.begun <- string(in.Value)
	return c
}

type batchedCall struct {
	b    *batches
	in   *wrapperspb.BytesValue
	done chan struct{}
}

func (c *batchedCall) Lane() int             { return len(c.in.Value) % 2 }
func (c *batchedCall) Done() <-chan struct{} { return c.done }

func (c *batchedCall) Finish(cause error) (proto.Message, Progress, error) {
	if cause != nil {
		c.b.gaveUp <- cause
		return nil, Finished, cause
	}
	switch string(c.in.Value) {
	case "slow", "endless":
		return nil, NeedsGoroutine, nil
	}
	if string(c.in.Value) == "fail" {
		return nil, Finished, status.Error(codes.OutOfRange, "as asked")
	}
	return c.in, Finished, nil
}

// Wait completes "slow" immediately, and blocks "endless" until it is canceled.
func (c *batchedCall) Wait(ctx context.Context) (proto.Message, error) {
	if string(c.in.Value) == "endless" {
		c.b.waits <- struct{}{}
		<-ctx.Done()
		c.b.gaveUp <- context.Cause(ctx)
		return nil, ctx.Err()
	}
	return c.in, nil
}

func serveBatches(t *testing.T) (*batches, *grpc.ClientConn) {
	b := newBatches()
	_, c := serve(t, Config{Inline: map[string]Inline{"/test.Echo/Unary": b.begin}})
	return b, c
}

// TestInlineBatches checks that inline calls in two lanes (independently ordered queues) complete
// together, each with its own response, and that other calls go to the regular handler.
func TestInlineBatches(t *testing.T) {
	b, c := serveBatches(t)
	var wg sync.WaitGroup
	const n = 60
	for round := range 3 {
		for i := range n {
			wg.Go(func() {
				in := fmt.Sprintf("%d %0*d", round, i, i)
				if out, err := call(context.Background(), c, in); out != in || err != nil {
					t.Errorf("%q: %q, %v", in, out, err)
				}
			})
		}
		for range n {
			<-b.begun
		}
		b.end()
	}
	wg.Wait()
	for _, in := range []string{"usual", "now"} {
		if out, err := call(context.Background(), c, in); out != in || err != nil {
			t.Errorf("%q: %q, %v", in, out, err)
		}
	}
	if b.inlined != 3*n+1 {
		t.Errorf("%d calls were inline", b.inlined)
	}
	wg.Go(func() {
		if _, err := call(context.Background(), c, "fail"); status.Code(err) != codes.OutOfRange {
			t.Errorf("got %v", err)
		}
	})
	for in := ""; in != "fail"; in = <-b.begun {
	}
	b.end()
	wg.Wait()
	wg.Go(func() {
		if out, err := call(context.Background(), c, "slow"); out != "slow" || err != nil {
			t.Errorf("%q, %v", out, err)
		}
	})
	for in := ""; in != "slow"; in = <-b.begun {
	}
	b.end()
	wg.Wait()
}

// TestSlowCallsEndWithTheirClients checks that a slow call is canceled with its client, and does
// not block other calls on the connection.
func TestSlowCallsEndWithTheirClients(t *testing.T) {
	b, c := serveBatches(t)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		_, err := call(ctx, c, "endless")
		ended <- err
	}()
	for in := ""; in != "endless"; in = <-b.begun {
	}
	b.end()
	<-b.waits
	if out, err := call(context.Background(), c, "now"); out != "now" || err != nil {
		t.Errorf("a concurrent call: %q, %v", out, err)
	}
	cancel()
	if err := <-ended; status.Code(err) != codes.Canceled {
		t.Errorf("got %v", err)
	}
	<-b.gaveUp
}

// TestAbandonedSlowCallIsFinished checks that a call that needs a goroutine after its client has
// disconnected is still finished with a cause.
func TestAbandonedSlowCallIsFinished(t *testing.T) {
	b := newBatches()
	call := &batchedCall{b: b, in: wrapperspb.Bytes([]byte("slow"))}
	c := &conn{active: 1}
	p := pendingCall{st: &stream{closed: true, method: &method{}, req: &noRequest}, call: call}
	c.sendResult(p, finish(call, nil))
	if len(b.gaveUp) != 1 || c.active != 0 {
		t.Errorf("%d calls were abandoned, %d are still active", len(b.gaveUp), c.active)
	}
}

// TestInlineStream checks that the first message of a stream is served inline and the rest by the
// handler, and that the stream ends after a half-close, also during a graceful stop.
func TestInlineStream(t *testing.T) {
	b := newBatches()
	srv, c := serve(t, Config{Inline: map[string]Inline{"/test.Echo/Stream": b.begin}})
	open := func() grpc.ClientStream {
		s, err := c.NewStream(context.Background(), &echoDesc.Streams[0], "/test.Echo/Stream")
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	send := func(s grpc.ClientStream, in string) {
		if err := s.SendMsg(wrapperspb.Bytes([]byte(in))); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(s grpc.ClientStream, want string) {
		t.Helper()
		out := new(wrapperspb.BytesValue)
		if err := s.RecvMsg(out); err != nil || string(out.Value) != want {
			t.Fatalf("got %q, %v, want %q", out.Value, err, want)
		}
	}
	ended := func(s grpc.ClientStream) {
		t.Helper()
		if err := s.RecvMsg(new(wrapperspb.BytesValue)); !errors.Is(err, io.EOF) {
			t.Fatalf("at the end: %v", err)
		}
	}
	until := func(want string) { // waits until the call has started
		for in := ""; in != want; in = <-b.begun {
		}
	}
	for name, rest := range map[string][]string{
		"nothing": nil, "one": {"b"}, "more": {"b", "c", "d"},
	} {
		for _, first := range []string{"now", "later", "slow", "usual"} {
			s := open()
			send(s, first)
			if name == "more" { // send before the first response
				send(s, "a")
			}
			if first == "later" || first == "slow" {
				until(first)
				b.end()
			}
			expect(s, first)
			if name == "more" {
				expect(s, "a")
			}
			for _, m := range rest {
				send(s, m)
				expect(s, m)
			}
			_ = s.CloseSend()
			ended(s)
		}
	}
	s := open()
	_ = s.CloseSend()
	ended(s)
	s = open()
	send(s, "later")
	until("later")
	_ = s.CloseSend()
	b.end()
	expect(s, "later")
	ended(s)
	s = open()
	send(s, "fail")
	until("fail")
	b.end()
	if err := s.RecvMsg(new(wrapperspb.BytesValue)); status.Code(err) != codes.OutOfRange {
		t.Errorf("got %v", err)
	}
	silent, idle := open(), open()
	send(idle, "now")
	expect(idle, "now")
	stopped := make(chan struct{})
	go func() {
		srv.GracefulStop()
		close(stopped)
	}()
	for _, s := range []grpc.ClientStream{silent, idle} {
		send(s, "usual")
		expect(s, "usual")
		_ = s.CloseSend()
		ended(s)
	}
	<-stopped
}

// TestIdleStreamsEndWithTheServer checks that a graceful stop starts the handler of an idle stream,
// even if the client has already sent GOAWAY.
func TestIdleStreamsEndWithTheServer(t *testing.T) {
	for name, away := range map[string]bool{
		"open connection": false, "after client GOAWAY": true,
	} {
		t.Run(name, func(t *testing.T) {
			c := dialRaw(t, Config{
				Inline: map[string]Inline{
					"/test.Echo/Stream": func(context.Context, metadata.MD, []byte) Call { return nil },
				},
				Stream: []grpc.StreamServerInterceptor{
					func(any, grpc.ServerStream, *grpc.StreamServerInfo, grpc.StreamHandler) error {
						return status.Error(codes.Unavailable, "stops")
					},
				},
			})
			c.must(c.headers(1, "/test.Echo/Stream", false))
			if away {
				c.must(c.fr.WriteGoAway(0, http2.ErrCodeNo, nil))
			}
			c.sync(1)
			go c.s.GracefulStop()
			if got := c.status(1); !strings.Contains(got, "stops") {
				t.Errorf("the stream ended with %q", got)
			}
		})
	}
}

// TestRejectedStreamStaysRejected checks that data after an oversized message does not start the
// handler, even while the first response is blocked by flow control.
func TestRejectedStreamStaysRejected(t *testing.T) {
	b := newBatches()
	var started atomic.Bool
	c := dialRaw(t, Config{
		Inline: map[string]Inline{"/test.Echo/Stream": b.begin},
		Stream: []grpc.StreamServerInterceptor{
			func(any, grpc.ServerStream, *grpc.StreamServerInfo, grpc.StreamHandler) error {
				started.Store(true)
				return nil
			},
		},
	})
	c.must(c.fr.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1}))
	c.must(c.headers(1, "/test.Echo/Stream", false))
	message, err := proto.Marshal(wrapperspb.Bytes([]byte("now")))
	if err != nil {
		t.Fatal(err)
	}
	c.must(c.fr.WriteData(1, false, append([]byte{0, 0, 0, 0, byte(len(message))}, message...)))
	c.must(c.fr.WriteData(1, false, []byte{0, 0xff, 0xff, 0xff, 0xff, 1, 2, 3}))
	c.must(c.fr.WriteData(1, true, []byte{4}))
	c.must(c.fr.WriteWindowUpdate(1, 1<<20))
	if got := c.status(1); !strings.HasPrefix(got, "8 ") {
		t.Errorf("the stream ended with %q, want ResourceExhausted", got)
	}
	if c.s.Stop(); started.Load() {
		t.Error("the handler was started")
	}
}

// TestInlineCallsAreAbandoned checks that a deadline, a cancellation and a closed connection each
// end a call whose batch never completes.
func TestInlineCallsAreAbandoned(t *testing.T) {
	// On the fake clock, the deadline cannot expire before the call reaches the server.
	synctest.Test(t, func(t *testing.T) {
		b := newBatches()
		cfg := Config{Inline: map[string]Inline{"/test.Echo/Unary": b.begin}}
		c := dialInMemory(t, serveInMemory(t, cfg))
		var wg sync.WaitGroup
		wg.Go(func() {
			_, err := call(context.Background(), c, "patient")
			if status.Code(err) != codes.Canceled {
				t.Errorf("at the end of the connection: %v", err)
			}
		})
		<-b.begun
		late, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
		defer cancel()
		if _, err := call(late, c, "impatient"); status.Code(err) != codes.DeadlineExceeded {
			t.Errorf("after the deadline: %v", err)
		}
		// The cause depends on whether the client's or the server's timer fires first.
		if cause := <-b.gaveUp; cause != context.DeadlineExceeded && cause != context.Canceled {
			t.Errorf("abandoned with %v", cause)
		}
		<-b.begun
		leaving, leave := context.WithCancel(context.Background())
		wg.Go(func() {
			if _, err := call(leaving, c, "leaving"); status.Code(err) != codes.Canceled {
				t.Errorf("after cancellation: %v", err)
			}
		})
		<-b.begun
		leave()
		if cause := <-b.gaveUp; cause != context.Canceled {
			t.Errorf("abandoned with %v", cause)
		}
		_ = c.Close()
		if cause := <-b.gaveUp; cause != context.Canceled {
			t.Errorf("abandoned with %v", cause)
		}
		wg.Wait()
	})
}

// TestRecycledStreams starts new calls while canceled, slow and flow-controlled ones still refer to
// their streams. Every call must receive its own response.
func TestRecycledStreams(t *testing.T) {
	b, c := serveBatches(t)
	go func() {
		for {
			select {
			case <-b.begun:
				b.end()
			case <-b.gaveUp:
			case <-t.Context().Done():
				return
			}
		}
	}()
	var wg sync.WaitGroup
	for client := range 8 {
		wg.Go(func() {
			for i := range 100 {
				own := fmt.Sprint(client, i)
				in := []string{own, "now", "slow", "usual", strings.Repeat(own, 100_000)}[i%5]
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				canceled := i%7 == 0
				if canceled {
					go cancel()
				}
				out, err := call(ctx, c, in)
				cancel()
				if out != in && (!canceled || status.Code(err) != codes.Canceled) {
					t.Errorf("%.20q: got %.20q, %v", in, out, err)
					return
				}
			}
		})
	}
	wg.Wait()
}
