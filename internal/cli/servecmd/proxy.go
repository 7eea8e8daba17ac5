package servecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// maxConnections limits the number of concurrent connections. Additional clients wait to be
	// accepted.
	maxConnections = 4096
	// dialTimeout is how long a member may take to accept a connection.
	dialTimeout = 5 * time.Second
	// acceptRetryDelay is the delay after a failed Accept.
	acceptRetryDelay = 100 * time.Millisecond
)

// parseAddress accepts "host:port" or a URL.
func parseAddress(endpoint string) (string, error) {
	address := endpoint
	if strings.Contains(endpoint, "://") {
		u, err := url.Parse(endpoint)
		if err != nil {
			return "", err
		}
		address = u.Host
	}
	if _, _, err := net.SplitHostPort(address); err != nil {
		return "", fmt.Errorf("%q: expected host:port", endpoint)
	}
	return address, nil
}

// proxy forwards TCP connections to the members of a cluster in round-robin order. It does not
// modify the traffic, so TLS passes through.
type proxy struct {
	members []*backend
	next    atomic.Uint64
	retry   time.Duration
	log     *slog.Logger
}

type backend struct {
	address string
	// failed is the time of the last failed dial, in Unix nanoseconds.
	failed atomic.Int64
}

// newProxy returns a gateway to the given client endpoints. After a failed dial, a member is tried
// last for the duration retry.
func newProxy(endpoints []string, retry time.Duration, log *slog.Logger) (*proxy, error) {
	g := &proxy{retry: retry, log: log}
	for _, e := range endpoints {
		address, err := parseAddress(e)
		if err != nil {
			return nil, err
		}
		g.members = append(g.members, &backend{address: address})
	}
	if len(g.members) == 0 {
		return nil, errors.New("at least one member endpoint is required")
	}
	return g, nil
}

// Serve forwards the connections accepted on l. When ctx is canceled, it closes all connections and
// returns.
func (g *proxy) Serve(ctx context.Context, l net.Listener) error {
	defer context.AfterFunc(ctx, func() { l.Close() })()
	defer l.Close()
	var open sync.WaitGroup
	defer open.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	slots := make(chan struct{}, maxConnections)
	for {
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return nil
		}
		conn, err := l.Accept()
		if ctx.Err() != nil {
			if err == nil {
				conn.Close()
			}
			return nil
		}
		if err != nil { // for example, too many open files, which clears as connections close
			g.log.Warn("failed to accept a client connection; retrying", "error", err)
			<-slots
			wait.For(ctx, acceptRetryDelay)
			continue
		}
		open.Go(func() {
			defer func() { <-slots }()
			g.forward(ctx, conn)
		})
	}
}

// forward connects a client to a member and copies data until both directions are closed.
func (g *proxy) forward(ctx context.Context, client net.Conn) {
	defer client.Close()
	member, err := g.dial(ctx)
	if err != nil {
		g.log.Warn("failed to connect to any member; closing the client connection", "client",
			client.RemoteAddr().String(),
			"error", err)
		return
	}
	defer member.Close()
	// A response over HTTP/1.0 ends with its connection. Unless the member has closed that, the
	// client must see an error.
	netutil.ResetOnClose(client, true)
	defer context.AfterFunc(ctx, func() {
		client.Close()
		member.Close()
	})()
	var both sync.WaitGroup
	both.Go(func() { copyOneWay(member, client) })
	both.Go(func() { copyOneWay(client, member) })
	both.Wait()
}

// copyOneWay copies src to dst and propagates EOF as a half-close. On an error, it closes both
// connections.
func copyOneWay(dst, src net.Conn) {
	_, err := io.Copy(dst, src)
	if half, ok := dst.(*net.TCPConn); ok && err == nil {
		netutil.ResetOnClose(dst, false)
		err = half.CloseWrite()
	}
	if err != nil {
		dst.Close()
		src.Close()
	}
}

// dial tries the members in round-robin order. Members that failed recently are tried last.
func (g *proxy) dial(ctx context.Context) (net.Conn, error) {
	first := g.next.Add(1)
	var errs []error
	var late []*backend
	try := func(m *backend) net.Conn {
		conn, err := netutil.Dial(ctx, &net.Dialer{Timeout: dialTimeout}, "tcp", m.address)
		if err != nil {
			m.failed.Store(time.Now().UnixNano())
			errs = append(errs, err)
			return nil
		}
		m.failed.Store(0)
		return conn
	}
	for i := range g.members {
		m := g.members[(first+uint64(i))%uint64(len(g.members))]
		if failed := m.failed.Load(); failed != 0 &&
			time.Since(time.Unix(0, failed)).Abs() < g.retry {
			late = append(late, m)
		} else if conn := try(m); conn != nil {
			return conn, nil
		}
	}
	for _, m := range late {
		if conn := try(m); conn != nil {
			return conn, nil
		}
	}
	return nil, errors.Join(errs...)
}
