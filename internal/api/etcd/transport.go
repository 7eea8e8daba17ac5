package etcd

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"net"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"

	"github.com/kvorum/kvorum/internal/api/grpcserver"
	"github.com/kvorum/kvorum/internal/member/admission"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// Settings is the part of Options that an operator chooses.
type Settings struct {
	// MaxStreams limits the in-flight requests on one connection.
	MaxStreams uint32
	// PingMin is the minimum interval between client pings.
	PingMin time.Duration
	// PingIdle and PingTimeout control the server pings that detect dead clients. A negative
	// PingIdle disables them.
	PingIdle    time.Duration
	PingTimeout time.Duration
	// StrictHealth answers the health checks of etcd's clients as etcd does.
	StrictHealth bool
	// StrictStartup completes no handshake until the member has joined. See grpcserver.Gate.
	StrictStartup bool
}

// Options configures the gRPC transport. Zero fields use this package's default limits.
type Options struct {
	// PermanentLearner is set if clients are sent to the member even while it is a learner, so that
	// it serves linearizable reads regardless of StrictHealth.
	PermanentLearner bool
	Settings
	// MaxRequestBytes is the maximum size of a write request.
	MaxRequestBytes int
	// Admission limits the memory and the streams of all connections together.
	Admission *admission.Cluster
	// Joined is closed once the member has joined its cluster. Until then, clients that have other
	// endpoints are redirected to them. If Joined is nil, all clients are served from the start.
	Joined <-chan struct{}
	// Locked, if set, reports whether even the requests that need no quorum must wait for Joined.
	// It must not block.
	Locked func() bool
	// Outage redirects clients again later. See grpcserver.Gate.
	Outage func() <-chan struct{}
	// CutOff, if set, reports whether the member cannot follow its cluster: it has had no leader
	// for longer than a failover takes, or only its disk is full. It must be cheap.
	CutOff func() bool
	// Unary and Stream are the interceptors, outermost first.
	Unary  []grpc.UnaryServerInterceptor
	Stream []grpc.StreamServerInterceptor
	// Stats is notified of every request.
	Stats stats.Handler
	// Log, if not nil, logs slow requests.
	Log *RequestLog
	// Observer is notified of inline calls, which bypass Unary. If it is nil, no call is started
	// inline.
	Observer Observer
	// Count receives the sizes of received and sent messages, in bytes.
	Count func(received, sent int)
	// Credentials supplies the authentication info of connections whose TLS handshake has already
	// completed.
	Credentials credentials.TransportCredentials
	// Logger logs connection errors and handler panics.
	Logger *slog.Logger
}

func (o Options) withDefaults(m *Member) Options {
	o.MaxStreams = cmp.Or(o.MaxStreams, maxStreams)
	o.PingMin = cmp.Or(o.PingMin, keepAliveMinTime)
	if o.PingIdle == 0 {
		o.PingIdle, o.PingTimeout = keepAliveTime, keepAliveTimeout
	}
	if o.PingIdle < 0 {
		o.PingIdle, o.PingTimeout = math.MaxInt64, math.MaxInt64
	}
	o.Unary = slices.Clone(o.Unary)
	if o.Log != nil {
		o.Log.users = m.Auth
		o.Unary = append(o.Unary, o.Log.unary)
	}
	if o.StrictHealth {
		o.Unary = append(o.Unary, o.strictHealth(m))
	}
	o.Unary = append(o.Unary,
		func(
			ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
		) (any, error) {
			if err := requireLeader(ctx, m); err != nil {
				return nil, err
			}
			if o.isCutOff() && shouldFailOver(ctx, info.FullMethod, req) {
				return nil, ErrNotJoined
			}
			return handle(ctx, req)
		}, callerOfCall)
	o.Stream = append(slices.Clone(o.Stream),
		func(
			srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler,
		) error {
			if o.isCutOff() && shouldFailOver(s.Context(), info.FullMethod, nil) {
				return ErrNotJoined
			}
			return withLeader(srv, s, handle, m)
		}, callerOfStream)
	return o
}

// NewServer returns a gRPC server configured for the services of m.
func NewServer(m *Member, o Options) *grpcserver.Server {
	o = o.withDefaults(m)
	cfg := grpcserver.Config{
		MaxRequestBytes: o.MaxRequestBytes + messageOverheadBytes, MaxHeaderBytes: maxHeaderBytes,
		MaxStreams: o.MaxStreams, StreamWindowBytes: streamWindowBytes,
		ConnWindowBytes:  connWindowBytes,
		HandshakeTimeout: handshakeTimeout, PingMin: o.PingMin, PingIdle: o.PingIdle,
		PingTimeout: o.PingTimeout,
		Shared:      func(conn net.Conn) bool { return conn.RemoteAddr().Network() == inProcess },
		Unary:       o.Unary, Stream: o.Stream, Inline: o.inline(m), Stats: o.Stats, Count: o.Count,
		Logger:        o.Logger,
		ChargeOf:      chargeOf,
		ErrBusy:       rpctypes.ErrGRPCRequestTooManyRequests,
		ErrTooComplex: rpctypes.ErrGRPCTooManyOps,
	}
	if a := o.Admission; a != nil {
		b := a.Budgets
		cfg.Requests, cfg.Responses, cfg.Backlog = b.Requests, b.Responses, b.Backlog
		cfg.Handlers = func(remote net.Addr) budget.Slots { return a.Streams(remote.String()) }
	}
	if o.Joined != nil {
		cfg.Gate = &grpcserver.Gate{
			Ready: o.Joined, Strict: o.StrictStartup, Outage: o.Outage, Admit: o.admitBeforeJoin,
			RetryStatus: retryStatus,
		}
	}
	if creds := o.Credentials; creds != nil {
		cfg.AuthInfo = func(conn net.Conn) credentials.AuthInfo {
			// only reports the result of the earlier handshake
			_, info, _ := creds.ServerHandshake(conn)
			return info
		}
	}
	return grpcserver.NewServer(cfg)
}

const (
	// jsonKey is a metadata key that marks a call whose response will be converted to JSON.
	jsonKey = "kvorum-json"
	// jsonFactor multiplies the memory reserved for such a response.
	jsonFactor = 3
)

// AsJSON marks the calls made with ctx as coming from the JSON gateway.
func AsJSON(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, jsonKey, "1")
}

// chargeOf charges a call of the JSON gateway to the client of its HTTP request.
func chargeOf(ctx context.Context, connHost string) (host string, factor int64) {
	value := func(key string) []string { return metadata.ValueFromIncomingContext(ctx, key) }
	if len(value(jsonKey)) == 0 {
		return connHost, 1
	}
	return clientOf(ctx, value).Host(), jsonFactor
}

// inProcess is the network name of google.golang.org/grpc/test/bufconn. The JSON gateway uses one
// such connection for all its clients.
const inProcess = "bufconn"
