package budget

import (
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
)

// Connections limits the open connections of several listeners together.
type Connections struct {
	pool *Pool
	log  *slog.Logger
}

// NewConnections returns a limit of that many connections, or none if limit is 0.
func NewConnections(limit int64, log *slog.Logger) *Connections {
	return &Connections{NewPool("connections", limit), log}
}

// Listen returns a listener that closes new connections beyond the limit or their host's share. It
// returns l if c is nil or has no limit.
func (c *Connections) Listen(l net.Listener) net.Listener {
	if c == nil || c.pool.limit == 0 {
		return l
	}
	return &listener{Listener: l, all: c}
}

type listener struct {
	net.Listener
	all *Connections
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if client := NewClient(conn.RemoteAddr()); l.all.pool.Acquire(client, l.all.log) {
			return &countedConn{Conn: conn, all: l.all, client: client}, nil
		}
		_ = conn.Close()
	}
}

// countedConn counts toward the limit until it is closed.
type countedConn struct {
	net.Conn
	all    *Connections
	client Client
	closed atomic.Bool
}

// Close implements net.Conn.
func (c *countedConn) Close() error {
	if !c.closed.Swap(true) {
		c.all.pool.Release(c.client)
	}
	return c.Conn.Close()
}

// CloseWrite shuts down the writing side, if the underlying connection supports that.
func (c *countedConn) CloseWrite() error {
	if inner, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return inner.CloseWrite()
	}
	return errors.ErrUnsupported
}
