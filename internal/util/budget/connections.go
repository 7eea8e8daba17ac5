package budget

import (
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// refusalInterval is the minimum time between two warnings about refused connections.
const refusalInterval = time.Minute

// Connections limits the open connections of several listeners together.
type Connections struct {
	limit int64
	log   *slog.Logger
	open  atomic.Int64

	mu       sync.Mutex
	reported time.Time
}

// NewConnections returns a limit of that many connections, or none if limit is 0.
func NewConnections(limit int64, log *slog.Logger) *Connections {
	return &Connections{limit: limit, log: log}
}

// Listen returns a listener that closes new connections while the limit is reached. It returns l if
// c is nil or has no limit.
func (c *Connections) Listen(l net.Listener) net.Listener {
	if c == nil || c.limit == 0 {
		return l
	}
	return &listener{Listener: l, all: c}
}

func (c *Connections) reportRefusal() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.reported) >= refusalInterval {
		c.reported = time.Now()
		c.log.Warn("refused new connections: too many for the memory budget", "limit", c.limit,
			"advice", "close idle client connections, or raise --memory-budget")
	}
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
		if l.all.open.Add(1) <= l.all.limit {
			return &countedConn{Conn: conn, all: l.all}, nil
		}
		l.all.open.Add(-1)
		l.all.reportRefusal()
		_ = conn.Close()
	}
}

// countedConn counts toward the limit until it is closed.
type countedConn struct {
	net.Conn
	all    *Connections
	closed atomic.Bool
}

// Close implements net.Conn.
func (c *countedConn) Close() error {
	if !c.closed.Swap(true) {
		c.all.open.Add(-1)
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
