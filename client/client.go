package client

import (
	"context"
	"crypto/tls"
	"fmt"
	"math"
	"net"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/util/netutil"
)

const (
	// DefaultConnectTimeout is the default for Config.ConnectTimeout.
	DefaultConnectTimeout = 2 * time.Second
	// MaxEndpoints is the maximum number of endpoints per client.
	MaxEndpoints = 64
	// MinWindowBytes is the smallest nonzero value of Config.WindowBytes.
	MinWindowBytes = 64 << 10

	reconnectDelay    = 50 * time.Millisecond
	reconnectDelayMax = time.Second

	// keepAliveTime and keepAliveTimeout detect a member that stops responding during a request or
	// watch. Servers allow one ping every 5 seconds.
	keepAliveTime    = 10 * time.Second
	keepAliveTimeout = 5 * time.Second
)

// Config configures a Client.
type Config struct {
	// Endpoints lists the members' client addresses, each "host:port" or a URL accepted by
	// ParseEndpoint. It must have between 1 and MaxEndpoints entries.
	Endpoints []string
	// ConnectTimeout limits each attempt to connect to a member, after which the next member is
	// tried. Zero means DefaultConnectTimeout.
	ConnectTimeout time.Duration
	// TLS is required for https and unixs endpoints, and is also used for endpoints without a
	// scheme. Each connection clones it.
	TLS *tls.Config
	// User and Password are the credentials for a cluster with authentication enabled. If User is
	// empty, the client presents only its TLS certificate, if any.
	User, Password string
	// WindowBytes sets a fixed HTTP/2 flow-control window for each stream and connection. It must
	// be zero or at least MinWindowBytes. With zero, gRPC sizes the window dynamically, which costs
	// a ping after nearly every response on a connection with one request in flight. A fixed window
	// avoids those pings but limits a connection to WindowBytes per round trip.
	WindowBytes int32
	// OnTraffic, if not nil, is called whenever a connection has sent or received data, so that the
	// caller can tell a slow transfer from a stalled one. It must be safe for concurrent use, and
	// must not block. The client then sends no keepalive pings, which time out behind a large
	// request on a slow link, and the caller must detect an unresponsive member itself. The first
	// 16 KiB of a connection do not count, so attempts to reconnect are not taken for progress.
	OnTraffic func()

	credentials *userCredentials
}

// Client sends requests to the members of one cluster. It is safe for concurrent use.
type Client struct {
	members []member
	// preferred is the index of the member to try first: the one that responded last, or its
	// successor if that member timed out or was unavailable.
	preferred atomic.Int64
	// hasUser is set if requests carry a user's auth token.
	hasUser bool
	closed  atomic.Bool
}

type member struct {
	endpoint string
	tls      bool
	conn     *grpc.ClientConn
	// handshake is the result of the TLS handshake in the last attempt to connect, or nil.
	handshake *atomic.Pointer[error]
}

// cause returns err as the reason why m could not be reached.
func (m member) cause(err error) Cause {
	if m.tls {
		if last := m.handshake.Load(); last != nil && *last != nil {
			err = handshakeError{err, *last}
		}
	}
	return Cause{Endpoint: m.endpoint, TLS: m.tls, Err: err}
}

// Open validates cfg and returns a client. It does not block: connections are established on first
// use.
func Open(cfg Config) (*Client, error) {
	if len(cfg.Endpoints) == 0 {
		return nil, fmt.Errorf("open client: no endpoints configured")
	}
	if len(cfg.Endpoints) > MaxEndpoints {
		return nil, fmt.Errorf("open client: too many endpoints: got %d, the maximum is %d",
			len(cfg.Endpoints), MaxEndpoints)
	}
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("open client: %w", err)
	}
	c := &Client{hasUser: cfg.credentials != nil}
	for _, endpoint := range cfg.Endpoints {
		handshake := new(atomic.Pointer[error])
		conn, err := dial(endpoint, cfg, handshake)
		if err != nil {
			_ = c.Close()
			return nil, fmt.Errorf("open client: %w", err)
		}
		t, _ := parseTarget(endpoint) // already validated by dial
		c.members = append(c.members, member{endpoint, t.tls(cfg), conn, handshake})
	}
	return c, nil
}

func dial(endpoint string, cfg Config, handshake *atomic.Pointer[error]) (*grpc.ClientConn, error) {
	t, err := parseTarget(endpoint)
	if err != nil {
		return nil, err
	}
	creds := insecure.NewCredentials()
	switch {
	case t.security == secure && cfg.TLS == nil:
		return nil, fmt.Errorf("endpoint %q requires TLS, but no TLS configuration is set",
			endpoint)
	case t.tls(cfg):
		creds = verboseTLSCredentials{credentials.NewTLS(cfg.TLS), handshake}
	}
	agent := memberspb.UserAgentDirect
	if len(cfg.Endpoints) > 1 {
		agent = memberspb.UserAgentFailover
	}
	options := []grpc.DialOption{grpc.WithUserAgent(agent)}
	if t.network == "unix" {
		// A socket path is not a valid server name for certificate verification.
		options = append(options, grpc.WithAuthority("localhost"))
	}
	if u := cfg.credentials; u != nil {
		l := newAuthenticator(u)
		options = append(options, grpc.WithChainUnaryInterceptor(l.unary),
			grpc.WithChainStreamInterceptor(l.stream))
	}
	if cfg.WindowBytes != 0 {
		options = append(options, grpc.WithStaticStreamWindowSize(cfg.WindowBytes),
			grpc.WithStaticConnWindowSize(cfg.WindowBytes))
	}
	if cfg.OnTraffic == nil {
		options = append(options, grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time: keepAliveTime, Timeout: keepAliveTimeout,
		}))
	}
	return grpc.NewClient("passthrough:///"+t.address, append(options,
		grpc.WithTransportCredentials(creds),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := netutil.Dial(ctx, new(net.Dialer), t.network, address)
			if err != nil {
				handshake.Store(nil)
			} else if cfg.OnTraffic != nil {
				conn = &observedConn{Conn: conn, onTraffic: cfg.OnTraffic}
			}
			return conn, err
		}),
		grpc.WithStatsHandler(sentHandler{}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{
				BaseDelay: reconnectDelay, Multiplier: 1.6, Jitter: 0.2,
				MaxDelay: reconnectDelayMax,
			},
			MinConnectTimeout: cfg.ConnectTimeout,
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
	)...)
}

// handshakeBytes exceeds the size of the TLS and HTTP/2 handshakes.
const handshakeBytes = 16 << 10

// observedConn implements Config.OnTraffic.
type observedConn struct {
	net.Conn
	onTraffic func()
	bytes     atomic.Int64
}

func (c *observedConn) Read(p []byte) (int, error)  { return c.observe(c.Conn.Read(p)) }
func (c *observedConn) Write(p []byte) (int, error) { return c.observe(c.Conn.Write(p)) }

func (c *observedConn) observe(n int, err error) (int, error) {
	if n > 0 && c.bytes.Add(int64(n)) > handshakeBytes {
		c.onTraffic()
	}
	return n, err
}

// Close closes all connections. In-flight requests fail, and watches return ErrClosed.
func (c *Client) Close() error {
	if c.closed.Swap(true) {
		return nil
	}
	var first error
	for _, m := range c.members {
		if err := m.conn.Close(); err != nil && first == nil {
			first = fmt.Errorf("failed to close connection to %s: %w", m.endpoint, err)
		}
	}
	return first
}

// Endpoints returns the endpoints in the order in which they were configured.
func (c *Client) Endpoints() []string {
	out := make([]string, len(c.members))
	for i, m := range c.members {
		out[i] = m.endpoint
	}
	return out
}

// Range gets the keys in a range. On failure it is retried on other members.
func (c *Client) Range(ctx context.Context, req *pb.RangeRequest) (*pb.RangeResponse, error) {
	return invoke(ctx, c, read,
		func(ctx context.Context, conn *grpc.ClientConn) (*pb.RangeResponse, error) {
			return pb.NewKVClient(conn).Range(ctx, req)
		})
}

// Put writes a key.
func (c *Client) Put(ctx context.Context, req *pb.PutRequest) (*pb.PutResponse, error) {
	return invoke(ctx, c, write,
		func(ctx context.Context, conn *grpc.ClientConn) (*pb.PutResponse, error) {
			return pb.NewKVClient(conn).Put(ctx, req)
		})
}

// DeleteRange deletes the keys in a range.
func (c *Client) DeleteRange(
	ctx context.Context, req *pb.DeleteRangeRequest,
) (*pb.DeleteRangeResponse, error) {
	return invoke(ctx, c, write,
		func(ctx context.Context, conn *grpc.ClientConn) (*pb.DeleteRangeResponse, error) {
			return pb.NewKVClient(conn).DeleteRange(ctx, req)
		})
}

// Txn executes a transaction. For retries it is treated as a write, even if it only reads.
func (c *Client) Txn(ctx context.Context, req *pb.TxnRequest) (*pb.TxnResponse, error) {
	return invoke(ctx, c, write,
		func(ctx context.Context, conn *grpc.ClientConn) (*pb.TxnResponse, error) {
			return pb.NewKVClient(conn).Txn(ctx, req)
		})
}

// MemberList lists the members of the cluster. If linearizable is false, the member responds from
// its local state, even without a quorum.
func (c *Client) MemberList(
	ctx context.Context, linearizable bool,
) (*pb.MemberListResponse, error) {
	return invoke(ctx, c, read,
		func(ctx context.Context, conn *grpc.ClientConn) (*pb.MemberListResponse, error) {
			return pb.NewClusterClient(conn).MemberList(ctx,
				&pb.MemberListRequest{Linearizable: linearizable})
		})
}

// Status returns the status of the first reachable member. To query a specific member, open a
// client with only that endpoint.
func (c *Client) Status(ctx context.Context) (*pb.StatusResponse, error) {
	return invoke(ctx, c, read,
		func(ctx context.Context, conn *grpc.ClientConn) (*pb.StatusResponse, error) {
			return pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
		})
}
