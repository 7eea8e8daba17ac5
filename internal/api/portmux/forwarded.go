package portmux

import (
	"context"
	"crypto/tls"
	"net"
	"sync"

	"github.com/kvorum/kvorum/internal/util/netutil"
)

// Forwards tracks the connections that proxies have opened on behalf of clients. The zero value is
// ready, and safe for concurrent use.
type Forwards struct {
	mu      sync.Mutex
	proxies map[*forwardedConn]string // the name of the proxy, by open connection
}

// Add returns a connection that reports the address and the TLS state of the client on whose behalf
// a proxy has opened conn.
func (f *Forwards) Add(
	conn net.Conn, proxy string, client net.Addr, state *tls.ConnectionState,
) net.Conn {
	c := &forwardedConn{Wrapper: netutil.Wrapper{Conn: conn}, in: f, client: client, state: state}
	c.draining, c.drain = context.WithCancel(context.Background())
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.proxies == nil {
		f.proxies = make(map[*forwardedConn]string)
	}
	f.proxies[c] = proxy
	return c
}

// Drain signals the servers of a proxy's current connections to close them gracefully.
func (f *Forwards) Drain(proxy string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for c, name := range f.proxies {
		if name == proxy {
			c.drain()
		}
	}
}

type forwardedConn struct {
	netutil.Wrapper
	in       *Forwards
	client   net.Addr
	state    *tls.ConnectionState
	draining context.Context // canceled by drain
	drain    context.CancelFunc
}

// RemoteAddr returns the address of the client.
func (c *forwardedConn) RemoteAddr() net.Addr { return c.client }

// Close closes the connection and stops tracking it.
func (c *forwardedConn) Close() error {
	c.in.mu.Lock()
	delete(c.in.proxies, c)
	c.in.mu.Unlock()
	return c.Conn.Close()
}

type drainKey struct{}

// WithDrain returns a context for the requests of conn, for use with OnDrain and IsDraining.
func WithDrain(ctx context.Context, conn net.Conn) context.Context {
	if c, ok := netutil.Find[*forwardedConn](conn); ok {
		return context.WithValue(ctx, drainKey{}, c.draining)
	}
	return ctx
}

// OnDrain is like context.AfterFunc, but calls f once Forwards.Drain applies to the connection of
// ctx. Without a call of stop, f is retained for as long as the connection.
func OnDrain(ctx context.Context, f func()) (stop func() bool) {
	if draining, ok := ctx.Value(drainKey{}).(context.Context); ok {
		return context.AfterFunc(draining, f)
	}
	return func() bool { return true }
}

// IsDraining reports whether Forwards.Drain has applied to the connection of ctx.
func IsDraining(ctx context.Context) bool {
	draining, ok := ctx.Value(drainKey{}).(context.Context)
	return ok && draining.Err() != nil
}
