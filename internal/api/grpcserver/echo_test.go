package grpcserver

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// echo is the test service, which returns its request.
type echo interface {
	unary(context.Context, *wrapperspb.BytesValue) (*wrapperspb.BytesValue, error)
}

type echoServer struct{}

// unary echoes its request, unless the request starts with a command word.
func (echoServer) unary(
	ctx context.Context, in *wrapperspb.BytesValue,
) (*wrapperspb.BytesValue, error) {
	switch word, rest, _ := strings.Cut(string(in.Value), " "); word {
	case "fail":
		return nil, status.Error(codes.AlreadyExists, rest)
	case "wait":
		<-ctx.Done()
		return nil, ctx.Err()
	case "headers":
		md, _ := metadata.FromIncomingContext(ctx)
		_ = grpc.SetHeader(ctx,
			metadata.Pairs("h", strings.Join(md.Get("ask"), ","), "h-bin", "\x00\xff"))
		_ = grpc.SetTrailer(ctx, metadata.Pairs("t", "trailer"))
	case "peer":
		p, _ := peer.FromContext(ctx)
		return wrapperspb.Bytes([]byte(p.Addr.String())), nil
	case "large":
		return wrapperspb.Bytes(make([]byte, 3<<20)), nil
	}
	return in, nil
}

var echoDesc = grpc.ServiceDesc{
	ServiceName: "test.Echo", HandlerType: (*echo)(nil), Metadata: "echo.proto",
	Methods: []grpc.MethodDesc{
		{
			MethodName: "Unary",
			Handler: func(
				srv any, ctx context.Context, dec func(any) error, icpt grpc.UnaryServerInterceptor,
			) (any, error) {
				in := new(wrapperspb.BytesValue)
				if err := dec(in); err != nil {
					return nil, err
				}
				if icpt == nil {
					return srv.(echo).unary(ctx, in)
				}
				return icpt(ctx, in,
					&grpc.UnaryServerInfo{Server: srv, FullMethod: "/test.Echo/Unary"},
					func(ctx context.Context, req any) (any, error) {
						return srv.(echo).unary(ctx, req.(*wrapperspb.BytesValue))
					})
			},
		},
	},
	Streams: []grpc.StreamDesc{
		{
			StreamName: "Stream", ClientStreams: true, ServerStreams: true,
			Handler: func(_ any, s grpc.ServerStream) error {
				for {
					in := new(wrapperspb.BytesValue)
					switch err := s.RecvMsg(in); {
					case errors.Is(err, io.EOF):
						return nil
					case err != nil:
						return err
					}
					if string(in.Value) == "end" {
						return status.Error(codes.Aborted, "as asked")
					}
					if err := s.SendMsg(in); err != nil {
						return err
					}
				}
			},
		},
	},
}

// serve runs a server with the echo service and returns a connection to it.
func serve(t *testing.T, cfg Config, opts ...grpc.DialOption) (*Server, *grpc.ClientConn) {
	t.Helper()
	s := NewServer(cfg)
	s.RegisterService(&echoDesc, echoServer{})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(listener) }()
	conn, err := grpc.NewClient(listener.Addr().String(),
		append([]grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64 << 20))}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = conn.Close()
		s.Stop()
		if err := <-ended; err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			t.Errorf("Serve returned %v", err)
		}
	})
	return s, conn
}

func call(
	ctx context.Context, c *grpc.ClientConn, in string, opts ...grpc.CallOption,
) (string, error) {
	out := new(wrapperspb.BytesValue)
	err := c.Invoke(ctx, "/test.Echo/Unary", wrapperspb.Bytes([]byte(in)), out, opts...)
	return string(out.Value), err
}

func TestUnary(t *testing.T) {
	_, c := serve(t, Config{MaxRequestBytes: 2 << 20})
	ctx := context.Background()
	for _, in := range []string{
		"", "hello", strings.Repeat("x", 100<<10), strings.Repeat("y", 2<<20-16),
	} {
		if out, err := call(ctx, c, in); out != in || err != nil {
			t.Errorf("%d bytes: %d back, %v", len(in), len(out), err)
		}
		if out, err := call(ctx, c, in, grpc.UseCompressor(gzip.Name)); out != in || err != nil {
			t.Errorf("%d bytes compressed: %d back, %v", len(in), len(out), err)
		}
	}
	if out, err := call(ctx, c, "large"); len(out) != 3<<20 || err != nil {
		t.Errorf("%d bytes, %v", len(out), err)
	}
	var header, trailer metadata.MD
	out, err := call(metadata.AppendToOutgoingContext(ctx, "ask", "a", "ask", "b"), c, "headers",
		grpc.Header(&header), grpc.Trailer(&trailer))
	if out != "headers" || err != nil || header.Get("h")[0] != "a,b" ||
		header.Get("h-bin")[0] != "\x00\xff" || trailer.Get("t")[0] != "trailer" {
		t.Errorf("%q, %v, %v, %v", out, err, header, trailer)
	}
	if out, err := call(ctx, c, "peer"); !strings.HasPrefix(out, "127.0.0.1:") || err != nil {
		t.Errorf("%q, %v", out, err)
	}
}

func TestErrors(t *testing.T) {
	_, c := serve(t, Config{MaxRequestBytes: 1 << 20})
	ctx := context.Background()
	late, cancel := context.WithTimeout(ctx, 30*time.Millisecond)
	defer cancel()
	for name, test := range map[string]struct {
		err  error
		code codes.Code
		text string
	}{
		"handler error": {
			code: codes.AlreadyExists, text: "100 % – ü\n",
			err: second(call(ctx, c, "fail 100 % – ü\n")),
		},
		"too large": {
			code: codes.ResourceExhausted, text: "larger than max",
			err: second(call(ctx, c, strings.Repeat("x", 1<<20+1))),
		},
		"deadline": {code: codes.DeadlineExceeded, err: second(call(late, c, "wait"))},
		"unknown method": {
			code: codes.Unimplemented, text: "unknown method None for service test.Echo",
			err: c.Invoke(ctx, "/test.Echo/None", wrapperspb.Bytes(nil),
				new(wrapperspb.BytesValue)),
		},
		"unknown service": {code: codes.Unimplemented, text: "unknown service test.None",
			err: c.Invoke(ctx, "/test.None/None", wrapperspb.Bytes(nil),
				new(wrapperspb.BytesValue))},
	} {
		if status.Code(test.err) != test.code ||
			!strings.Contains(status.Convert(test.err).Message(), test.text) {
			t.Errorf("%s: %v", name, test.err)
		}
	}
}

func second(_ string, err error) error { return err }

func TestStream(t *testing.T) {
	_, c := serve(t, Config{StreamWindowBytes: 64 << 10, ConnWindowBytes: 128 << 10})
	open := func() grpc.ClientStream {
		s, err := c.NewStream(context.Background(), &echoDesc.Streams[0], "/test.Echo/Stream")
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := open()
	const n = 300
	var sending sync.WaitGroup
	sending.Go(func() {
		for i := range n {
			if err := s.SendMsg(wrapperspb.Bytes(make([]byte, i*37))); err != nil {
				t.Error(err)
				return
			}
		}
		_ = s.CloseSend()
	})
	for i := range n {
		out := new(wrapperspb.BytesValue)
		if err := s.RecvMsg(out); err != nil || len(out.Value) != i*37 {
			t.Fatalf("message %d: %d bytes, %v", i, len(out.Value), err)
		}
	}
	sending.Wait()
	if err := s.RecvMsg(new(wrapperspb.BytesValue)); !errors.Is(err, io.EOF) {
		t.Errorf("at the end: %v", err)
	}
	s = open()
	if err := s.SendMsg(wrapperspb.Bytes([]byte("end"))); err != nil {
		t.Fatal(err)
	}
	if err := s.RecvMsg(new(wrapperspb.BytesValue)); status.Code(err) != codes.Aborted {
		t.Errorf("got %v", err)
	}
}

// TestGracefulStop checks that GracefulStop waits for an in-flight call.
func TestGracefulStop(t *testing.T) {
	srv, c := serve(t, Config{})
	s, err := c.NewStream(context.Background(), &echoDesc.Streams[0], "/test.Echo/Stream")
	if err != nil {
		t.Fatal(err)
	}
	echoed := func(v string) {
		t.Helper()
		if err := s.SendMsg(wrapperspb.Bytes([]byte(v))); err != nil {
			t.Fatal(err)
		}
		out := new(wrapperspb.BytesValue)
		if err := s.RecvMsg(out); err != nil || string(out.Value) != v {
			t.Fatalf("%q, %v", out.Value, err)
		}
	}
	echoed("before")
	stopped := make(chan struct{})
	go func() {
		srv.GracefulStop()
		close(stopped)
	}()
	echoed("after")
	select {
	case <-stopped:
		t.Fatal("stopped with a call in flight")
	default:
	}
	_ = s.CloseSend()
	if err := s.RecvMsg(new(wrapperspb.BytesValue)); !errors.Is(err, io.EOF) {
		t.Errorf("got %v", err)
	}
	<-stopped
}

// TestConcurrentCalls runs many concurrent calls on one connection.
func TestConcurrentCalls(t *testing.T) {
	_, c := serve(t, Config{})
	var wg sync.WaitGroup
	for range 50 {
		wg.Go(func() {
			for i := range 40 {
				in := strings.Repeat("z", i*100)
				if out, err := call(context.Background(), c, in); out != in || err != nil {
					t.Errorf("%d bytes: %d back, %v", len(in), len(out), err)
					return
				}
			}
		})
	}
	wg.Wait()
}
