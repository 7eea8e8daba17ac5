package etcd

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/telemetry/diagnostics"
)

// stubKV is a KV service that responds immediately.
type stubKV struct{ pb.UnimplementedKVServer }

func (stubKV) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	return &pb.RangeResponse{Count: 7}, nil
}
func (stubKV) Put(context.Context, *pb.PutRequest) (*pb.PutResponse, error) {
	return &pb.PutResponse{}, nil
}
func (stubKV) Txn(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error) {
	return &pb.TxnResponse{Succeeded: true}, nil
}

// lockedBuffer is a log buffer that is safe for concurrent use.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *lockedBuffer) take() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.b.Reset()
	return b.b.String()
}

func TestSlowRequestsAreLogged(t *testing.T) {
	long := strings.Repeat("k", 2*maxLoggedBytes)
	for _, c := range []struct {
		level slog.Level
		warn  time.Duration
		want  string // the expected log level, or "" for no log line
	}{
		{slog.LevelInfo, -1, "WARN"}, {slog.LevelInfo, time.Hour, ""},
		{slog.LevelDebug, time.Hour, "DEBUG"}, {slog.LevelDebug, -1, "WARN"},
	} {
		log := &lockedBuffer{}
		logger := slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: c.level}))
		server := grpc.NewServer(grpc.UnaryInterceptor(NewRequestLog(logger, c.warn, nil).unary))
		pb.RegisterKVServer(server, stubKV{})
		listener := bufconn.Listen(1 << 20)
		go func() { _ = server.Serve(listener) }()
		defer server.Stop()
		conn, err := grpc.NewClient("passthrough:///x",
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
				return listener.DialContext(ctx)
			}))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		kv := pb.NewKVClient(conn)
		for call, want := range map[string]struct {
			do   func() error
			want []string
		}{
			"range": {
				func() error {
					_, err := kv.Range(t.Context(), &pb.RangeRequest{Key: []byte("k")})
					return err
				}, []string{`"response count"=7`, "etcdserverpb.KV/Range"},
			},
			"put": {func() error {
				_, err := kv.Put(t.Context(), &pb.PutRequest{
					Key: []byte("k"), Value: []byte("secret"),
				})
				return err
			}, []string{`"request count"=1`, "remote=bufconn"}},
			"txn": {func() error {
				_, err := kv.Txn(t.Context(), &pb.TxnRequest{
					Success: []*pb.RequestOp{
						{
							Request: &pb.RequestOp_RequestPut{
								RequestPut: &pb.PutRequest{
									Key: []byte("k"), Value: []byte("secret"),
								},
							},
						},
					},
				})
				return err
			}, []string{`"request count"=1`}},
			"delete": {
				func() error {
					_, _ = kv.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte("k")})
					return nil
				}, []string{"KV/DeleteRange"},
			},
			"long": {
				func() error {
					_, err := kv.Range(t.Context(), &pb.RangeRequest{Key: []byte(long)})
					return err
				}, nil,
			},
		} {
			if err := want.do(); err != nil {
				t.Fatal(err)
			}
			line := log.take()
			if c.want == "" {
				if line != "" {
					t.Errorf("%s: %s", call, line)
				}
				continue
			}
			for _, w := range append(want.want, "level="+c.want, `msg="request stats"`) {
				if !strings.Contains(line, w) {
					t.Errorf("%s: no %s in %s", call, w, line)
				}
			}
			if strings.Contains(line, "secret") || len(line) > maxLoggedBytes+1000 {
				t.Errorf("%s: the line of %d bytes is too long or contains the value: %.500s", call,
					len(line), line)
			}
		}
	}
}

// TestFailedRequestsHaveStats includes the untyped nil response of an interceptor.
func TestFailedRequestsHaveStats(t *testing.T) {
	for _, req := range []any{
		&pb.RangeRequest{}, &pb.PutRequest{}, &pb.DeleteRangeRequest{}, &pb.TxnRequest{},
		&pb.CompactionRequest{}, nil,
	} {
		for _, resp := range []any{nil, (*pb.TxnResponse)(nil), (*pb.RangeResponse)(nil)} {
			if stats := requestStats(t.Context(), "x", time.Time{}, 0, req,
				resp); len(stats) != 18 {
				t.Errorf("%T and %T: %v", req, resp, stats)
			}
		}
	}
}

// ann maps the token "hers" to the user ann.
type ann struct{}

func (ann) UserOf(c auth.Caller) string {
	if c.Token == "hers" {
		return "ann"
	}
	return ""
}

// TestSlowRequestsAreRecorded checks the recorded keys, client and result.
func TestSlowRequestsAreRecorded(t *testing.T) {
	notes := diagnostics.New(nil)
	log := NewRequestLog(slog.New(slog.DiscardHandler), -1, notes)
	log.users = ann{}
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(
		"x-forwarded-for", "10.0.0.9", "authorization", "hers"))
	ctx = peer.NewContext(ctx, &peer.Peer{Addr: bufconn.Listen(1).Addr()}) // the gateway
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
		RequestPut: &pb.PutRequest{Key: []byte("a"), Value: []byte("secret")},
	}}
	for _, c := range []struct {
		method    string
		req, resp any
		err       error
		want      string
	}{
		{pb.KV_Put_FullMethodName, put.GetRequestPut(), nil, io.EOF, `Put "a" "" 0 0 EOF`},
		{
			pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b")},
			&pb.RangeResponse{Kvs: make([]*mvccpb.KeyValue, 3)}, nil, `Range "a" "b" 0 3 `,
		},
		{
			pb.KV_DeleteRange_FullMethodName, &pb.DeleteRangeRequest{Key: []byte("a")},
			&pb.DeleteRangeResponse{Deleted: 1}, nil, `DeleteRange "a" "" 0 1 `,
		},
		{
			pb.KV_Txn_FullMethodName, &pb.TxnRequest{Failure: []*pb.RequestOp{put, put}},
			&pb.TxnResponse{}, nil, `Txn "a" "" 2 0 `,
		},
		{pb.KV_Txn_FullMethodName, &pb.TxnRequest{}, (*pb.TxnResponse)(nil), nil, `Txn "" "" 0 0 `},
		{pb.Lease_LeaseGrant_FullMethodName, nil, nil, nil, `LeaseGrant "" "" 0 0 `},
	} {
		_, _ = log.unary(ctx, c.req, &grpc.UnaryServerInfo{FullMethod: c.method},
			func(context.Context, any) (any, error) { return c.resp, c.err })
		all := notes.Requests()
		r := all[len(all)-1]
		got := fmt.Sprintf("%s %q %q %d %d %s", r.Method, r.Key, r.End, r.Operations, r.Keys,
			r.Failed)
		if got != c.want || r.Client != "ann at 10.0.0.9 over HTTP" || r.Agreed != r.Took {
			t.Errorf("%s by %s, want %s", got, r.Client, c.want)
		}
	}
}
