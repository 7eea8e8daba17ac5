package hostclient

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/multi"
)

const (
	// DefaultTimeout is the timeout of a unary call whose context has no deadline.
	DefaultTimeout = 30 * time.Second
	// minBackoff and maxBackoff bound the exponential backoff between retries.
	minBackoff = 10 * time.Millisecond
	maxBackoff = 500 * time.Millisecond
	// keepAliveTime and keepAliveTimeout detect a member that has failed silently.
	keepAliveTime    = 10 * time.Second
	keepAliveTimeout = 2 * time.Second
	// maxReconnectDelay caps the backoff between connection attempts. With gRPC's default, a client
	// could take two minutes to reconnect to restarted members.
	maxReconnectDelay = 5 * time.Second
	// connectTimeout is gRPC's default.
	connectTimeout = 20 * time.Second
)

// ErrUnknown is returned, wrapped, by a call that got no response and may have been applied, or may
// still be applied.
var ErrUnknown = errors.New("the outcome is unknown")

// Client is a connection to a group. It implements grpc.ClientConnInterface, so generated gRPC
// clients can use it. It is safe for concurrent use.
type Client struct {
	conn   *grpc.ClientConn
	finder *finder
	host   hostpb.HostClient // uses conn directly, without session numbers
	closed atomic.Bool

	mu sync.Mutex // guards sessions and opening
	// A call uses the first session that is not full. The pointer keeps Client comparable.
	sessions *[]*session
	opening  *opening
}

var _ grpc.ClientConnInterface = (*Client)(nil)

// Dial returns a client for a group. target lists one or more of its members, as host:port or
// multi:///host:port,host:port. The client connects on the first call. Connections are not
// encrypted unless opts include TLS or grpc.WithTransportCredentials.
func Dial(target string, opts ...grpc.DialOption) (*Client, error) {
	if strings.Trim(strings.TrimPrefix(target, multi.Scheme+":///"), ", ") == "" {
		return nil, errors.New("no address given: expected host:port or " +
			"multi:///host:port,host:port")
	}
	if !strings.Contains(target, "://") {
		target = multi.Scheme + ":///" + target
	}
	opts = append([]grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time: keepAliveTime, Timeout: keepAliveTimeout,
		}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{
				BaseDelay: time.Second, Multiplier: 1.6, Jitter: 0.2, MaxDelay: maxReconnectDelay,
			},
			MinConnectTimeout: connectTimeout,
		}),
		// Accept responses of any size: the command has been applied by the time they arrive.
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
	}, opts...)
	f := &finder{target: target, opts: opts, stale: make(chan struct{}, 1)}
	conn, err := grpc.NewClient(finderScheme+":///"+target, append([]grpc.DialOption{
		grpc.WithDefaultServiceConfig(serviceConfig), grpc.WithResolvers(f),
	}, opts...)...)
	if err != nil {
		return nil, err
	}
	return &Client{
		conn: conn, finder: f, host: hostpb.NewHostClient(conn), sessions: new([]*session),
	}, nil
}

// Close closes the connections and fails the calls in flight. Repeated calls do nothing.
func (c *Client) Close() error {
	if c.closed.Swap(true) {
		return nil
	}
	return c.conn.Close()
}

// Propose replicates a command and returns the state machine's result. If the state machine
// returned an error, status.Convert (package google.golang.org/grpc/status) gives its code,
// message and details. An application with its own API rejects raw commands and queries; see
// host.Config.Authorize.
func (c *Client) Propose(ctx context.Context, command []byte) ([]byte, error) {
	resp, err := hostpb.NewHostClient(c).Propose(ctx, &hostpb.ProposeRequest{Command: command})
	return resp.GetResult(), err
}

// Query sends a query to the state machine, which must support queries. The read is linearizable.
func (c *Client) Query(ctx context.Context, query []byte) ([]byte, error) {
	ctx, cancel := bounded(ctx)
	defer cancel()
	var resp *hostpb.QueryResponse
	err := c.send(ctx, func(ctx context.Context, opts ...grpc.CallOption) (err error) {
		resp, err = c.host.Query(ctx, &hostpb.QueryRequest{Query: query}, opts...)
		return err
	}, always)
	return resp.GetResult(), withoutUnknown(err)
}

// withoutForwardedKeys removes the session and group of another call, which a handler that forwards
// its incoming metadata passes on.
func withoutForwardedKeys(ctx context.Context) context.Context {
	md, ok := metadata.FromOutgoingContext(ctx) // a copy
	if !ok {
		return ctx
	}
	for _, key := range []string{hostpb.SessionKey, hostpb.GroupKey, hostpb.FallbackKey} {
		md.Delete(key)
	}
	return metadata.NewOutgoingContext(ctx, md)
}

// bounded returns the context of a unary call.
func bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx = withoutForwardedKeys(ctx)
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, DefaultTimeout)
}

// Invoke implements grpc.ClientConnInterface. It retries the call with the same session number, so
// that its commands are applied exactly once.
func (c *Client) Invoke(
	ctx context.Context, method string, args, reply any, opts ...grpc.CallOption,
) error {
	ctx, cancel := bounded(ctx)
	defer cancel()
	for {
		s, call, err := c.begin(ctx)
		if err != nil {
			return err
		}
		err = c.send(ctx, func(ctx context.Context, more ...grpc.CallOption) error {
			ctx = metadata.AppendToOutgoingContext(ctx, hostpb.SessionKey, s.text(call))
			return c.conn.Invoke(ctx, method, args, reply, append(more, opts...)...)
		}, always)
		s.end(call)
		if !isSessionLost(err) {
			return err
		}
		c.forget(s)
		if errors.Is(err, ErrUnknown) {
			return err
		}
		// The session had expired and the call had no effect. Retry in a new session.
	}
}

// NewStream implements grpc.ClientConnInterface.
func (c *Client) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	ctx = withoutForwardedKeys(ctx)
	if err := c.pin(ctx); err != nil {
		return nil, err
	}
	return c.conn.NewStream(withGroup(ctx, c.finder.group.Load()), desc, method,
		append([]grpc.CallOption{grpc.WaitForReady(true)}, opts...)...)
}

// Unnumbered returns a view of the connection that sends calls without session numbers, so that a
// read-only client needs no session. Such a call is retried only if it certainly had no effect.
func (c *Client) Unnumbered() grpc.ClientConnInterface { return unnumbered{c} }

type unnumbered struct{ *Client }

// Invoke sends a call without a session number.
func (u unnumbered) Invoke(
	ctx context.Context, method string, args, reply any, opts ...grpc.CallOption,
) error {
	ctx, cancel := bounded(ctx)
	defer cancel()
	err := u.send(ctx, func(ctx context.Context, more ...grpc.CallOption) error {
		return u.conn.Invoke(ctx, method, args, reply, append(more, opts...)...)
	}, ifRefused)
	return err
}
