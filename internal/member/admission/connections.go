package admission

import (
	"math"
	"net"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/util/fdlimit"
	"github.com/kvorum/kvorum/internal/util/netutil"
)

// Unrouted is the Principal.Cluster of a connection to a logical cluster's port until Assign.
const Unrouted = math.MaxUint64

// Listen returns a listener that charges its connections to Root or Unrouted. It closes those for
// which there is no memory or no file descriptor.
func (c *Controller) Listen(l net.Listener, cluster uint64) net.Listener {
	return &listener{fdlimit.Listen(l, fdlimit.LightClients, c.cfg.Logger), c, cluster}
}

type listener struct {
	net.Listener
	controller *Controller
	cluster    uint64
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if conn, ok := l.controller.Assign(conn, l.cluster); ok {
			return conn, nil
		}
	}
}

// Assign charges a connection to a cluster, in place of any earlier one, and returns the connection
// to use. If the connection is refused, Assign closes it.
func (c *Controller) Assign(conn net.Conn, cluster uint64) (_ net.Conn, ok bool) {
	who := HostAt(conn.RemoteAddr().String())
	who.Cluster = cluster
	socket := netutil.Socket(conn)
	counted, isCounted := netutil.Find[*countedConn](conn)
	if !isCounted {
		counted = &countedConn{Wrapper: netutil.Wrapper{Conn: conn}, pool: c.connections}
		conn = counted
	}
	counted.mu.Lock()
	counted.releaseLocked()
	ok = !counted.closed && c.hasDescriptor(socket, who) && c.connections.Acquire(who, c.cfg.Logger)
	counted.who, counted.charged = who, ok
	counted.mu.Unlock()
	if !ok && cluster == Root && (who.Host.IsLoopback() || !who.Host.IsValid()) {
		c.lastResort.admit(counted)
		return conn, true
	}
	if !ok {
		_ = socket.Close() // unlike a TLS connection, it does not wait for the client
		_ = conn.Close()
	}
	return conn, ok
}

// lastResort holds local connections to the root that got no slot. The operator's address may be
// that of the client that leaks connections, so the newest ones displace the oldest.
type lastResort struct {
	conns [8]atomic.Pointer[countedConn]
	next  atomic.Uint32
}

func (l *lastResort) admit(conn *countedConn) {
	old := l.conns[l.next.Add(1)%uint32(len(l.conns))].Swap(conn)
	if old == nil {
		return
	}
	old.mu.Lock()
	defer old.mu.Unlock()
	if !old.charged { // otherwise it has been assigned to a logical cluster
		_ = old.Conn.Close()
	}
}

// hasDescriptor applies the rule of a Pool's reserve to the last file descriptors.
func (c *Controller) hasDescriptor(socket net.Conn, who Principal) bool {
	if depth := fdlimit.Depth(socket); depth < 0 || depth < c.connections.reach(who) {
		return true
	}
	if c.filesWarning.isDue() {
		c.cfg.Logger.Warn("refused new connections: too many open files", "client", who.String(),
			"advice", "check the client for a leak, or raise LimitNOFILE= or ulimit -n")
	}
	return false
}

// countedConn holds a slot until it is closed.
type countedConn struct {
	netutil.Wrapper
	pool *Pool

	mu              sync.Mutex
	who             Principal
	charged, closed bool
}

func (c *countedConn) releaseLocked() {
	if c.charged {
		c.charged = false
		c.pool.Release(c.who)
	}
}

// Close implements net.Conn.
func (c *countedConn) Close() error {
	c.mu.Lock()
	c.closed = true
	c.releaseLocked()
	c.mu.Unlock()
	return c.Conn.Close()
}
