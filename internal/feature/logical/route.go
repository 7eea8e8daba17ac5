package logical

import (
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/kvorum/kvorum/internal/api/portmux"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/util/netutil"
)

// selection returns the logical cluster that a client selects, or nil for the root. port is the
// cluster to whose port the client has connected, or nil. state is nil without TLS.
func (v *view) selection(port *Entry, state *tls.ConnectionState) (*Entry, error) {
	selected := port
	if selected == nil && state != nil {
		host := strings.ToLower(state.ServerName)
		selected = v.byServerName[host]
		if selected != nil && !slices.Contains(selected.ServerNames, host) {
			return nil, fmt.Errorf("%s is no longer a name of logical cluster %s", host,
				selected.Name)
		}
	}
	name := auth.CommonNameOf(state)
	switch owner := v.byClientName[name]; {
	case owner != nil && !slices.Contains(owner.ClientNames, name) &&
		(owner != selected || len(owner.ClientNames) > 0):
		return nil, fmt.Errorf("certificate %q no longer belongs to logical cluster %s", name,
			owner.Name)
	case owner != nil && selected != nil && owner != selected:
		return nil, fmt.Errorf("certificate %q belongs to logical cluster %s, not to %s", name,
			owner.Name, selected.Name)
	case owner != nil:
		selected = owner
	case selected != nil && len(selected.ClientNames) > 0:
		return nil, fmt.Errorf("logical cluster %s admits only the certificates %q, but the "+
			"client presented %q", selected.Name, selected.ClientNames, name)
	}
	return selected, nil
}

// route is like selection, but rejects a cluster that does not admit clients.
func (v *view) route(port *Entry, state *tls.ConnectionState) (*Entry, error) {
	selected, err := v.selection(port, state)
	switch {
	case selected == nil || selected.Phase == active:
		return selected, err
	case selected.Phase == creating:
		return nil, fmt.Errorf("logical cluster %s is still being created", selected.Name)
	}
	return nil, fmt.Errorf("logical cluster %s has been deleted", selected.Name)
}

// router passes each client connection to the cluster that it selects.
type router struct {
	env
	catalog   *catalog
	gate      *gate
	forwarder *forwarder

	routed   routedConns
	rejected rateLimit // of warnings about connections
}

// divertFrom returns the portmux.Config.Divert of a cluster's own port.
func (r *router) divertFrom(id uint64) portmux.Divert {
	return func(conn net.Conn) func(net.Conn) {
		v := r.routed.add(conn, id, r.catalog.view)
		return r.divert(v, v.entries[id], portmux.State(conn))
	}
}

func (r *router) divert(v *view, port *Entry, state *tls.ConnectionState) func(net.Conn) {
	e, err := v.route(port, state)
	if e == nil && err == nil {
		// A name that seems to select no cluster may be in the entry that cannot be read. Without
		// TLS, a client has no name.
		mayBeTenant := v.unknownEntry != "" && state != nil
		if !mayBeTenant {
			return nil
		}
		err = fmt.Errorf("the client may belong to a logical cluster whose entry is unreadable, "+
			"in %s: %s", v.unknownEntry, unloadedEntryAdvice)
	}
	if err != nil {
		return func(conn net.Conn) { r.reject(conn, err) }
	}
	return func(conn net.Conn) {
		if !r.tasks.spawn(func() { r.deliver(e, conn, state) }) {
			_ = conn.Close()
		}
	}
}

// deliver passes a client's connection to a member of its cluster, on this machine if possible.
func (r *router) deliver(e *Entry, conn net.Conn, state *tls.ConnectionState) {
	r.gate.awaitCatalog(e)
	if in := r.gate.serving(e.ID); in != nil {
		in.node.Serve(conn)
	} else if conn, ok := r.cfg.Root.Controller.Assign(conn, e.ID); ok {
		if err := r.forwarder.forward(e, conn, state); err != nil {
			r.reject(conn, err)
		}
	}
}

func (r *router) reject(conn net.Conn, why error) {
	if r.ctx.Err() == nil && r.rejected.allow() {
		r.log.Warn("rejected a connection to a logical cluster", "remote-addr",
			conn.RemoteAddr().String(), "reason", why)
	}
	_ = conn.Close()
}

// rateLimit allows one event per second. It is safe for concurrent use.
type rateLimit struct{ last atomic.Int64 }

func (l *rateLimit) allow() bool {
	now := time.Now().Unix()
	return l.last.Swap(now) != now
}

// routedConns holds the connections that have been routed, so that they are closed once the
// catalog routes them elsewhere. That happens if a cluster's names change, and if a machine whose
// copy of the catalog was outdated has routed a tenant to the root.
type routedConns struct {
	mu  sync.Mutex
	all []routedConn
}

// routedConn is a connection to the port of one cluster that has selected another or the same. The
// ID of the root is 0.
type routedConn struct {
	secure         weak.Pointer[tls.Conn]
	plain          weak.Pointer[net.TCPConn] // set only without TLS
	port, selected uint64
}

func newRoutedConn(conn net.Conn, port uint64) routedConn {
	if c, ok := netutil.Find[*tls.Conn](conn); ok {
		return routedConn{secure: weak.Make(c), port: port}
	}
	if c, ok := netutil.Find[*net.TCPConn](conn); ok {
		return routedConn{plain: weak.Make(c), port: port}
	}
	return routedConn{}
}

// socket returns the connection below TLS, whose Close does not wait for the client. It returns nil
// after garbage collection.
func (r routedConn) socket() net.Conn {
	if conn := r.secure.Value(); conn != nil {
		return conn.NetConn()
	}
	if conn := r.plain.Value(); conn != nil {
		return conn
	}
	return nil
}

// add records a connection until it is garbage collected. It returns the view by which to route it.
func (c *routedConns) add(conn net.Conn, port uint64, current func() *view) *view {
	c.mu.Lock() // so that a newer view finds the connection
	defer c.mu.Unlock()
	if len(c.all) == cap(c.all) {
		c.all = slices.DeleteFunc(c.all, func(r routedConn) bool { return r.socket() == nil })
		c.all = slices.Grow(c.all, len(c.all))
	}
	v, r := current(), newRoutedConn(conn, port)
	if id, ok := v.selectedID(r); ok {
		r.selected = id
		c.all = append(c.all, r)
	}
	return v
}

func (v *view) selectedID(r routedConn) (id uint64, ok bool) {
	var state *tls.ConnectionState
	if conn := r.secure.Value(); conn != nil {
		state = new(conn.ConnectionState())
	}
	e, err := v.selection(v.entries[r.port], state)
	if e != nil {
		id = e.ID
	}
	return id, err == nil
}

// closeMisrouted closes the connections that select something else in v.
func (c *routedConns) closeMisrouted(v *view) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all = slices.DeleteFunc(c.all, func(r routedConn) bool {
		conn := r.socket()
		if conn == nil {
			return true
		}
		if id, ok := v.selectedID(r); ok && id == r.selected {
			return false
		}
		_ = conn.Close()
		return true
	})
}
