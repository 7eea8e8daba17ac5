package logical

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/api/portmux"
	"github.com/kvorum/kvorum/internal/kv/auth"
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

// Divert is the portmux.Config.Divert of the root's client ports.
func (m *Machine) Divert(conn net.Conn) func(net.Conn) {
	if _, secure := conn.(*tls.Conn); !secure {
		return nil
	}
	return m.divertFrom(0)(conn)
}

// divertFrom returns the portmux.Config.Divert of a cluster's own port.
func (m *Machine) divertFrom(id uint64) Divert {
	return func(conn net.Conn) func(net.Conn) {
		v := m.routed.add(conn, id, &m.view)
		return m.divert(v, v.entries[id], portmux.State(conn))
	}
}

func (m *Machine) divert(v *view, port *Entry, state *tls.ConnectionState) func(net.Conn) {
	e, err := v.route(port, state)
	if e == nil && err == nil {
		// A name that seems to select no cluster may be in the entry that cannot be read.
		if !m.lacksEntries(v) {
			return nil
		}
		err = errors.New("the client may belong to a logical cluster whose entry is corrupt")
	}
	return func(conn net.Conn) {
		if err != nil {
			m.reject(conn, err)
		} else if !m.spawn(func() { m.deliver(e, conn, state) }) {
			_ = conn.Close()
		}
	}
}

// lacksEntries reports whether an entry is unreadable, and the root may still provide a copy.
func (m *Machine) lacksEntries(v *view) (lacks bool) {
	if root := m.root.Load(); root != nil && root.Local.ServedFor() > catalogInterval {
		return false
	}
	m.catalog.problems.Range(func(id, _ any) bool {
		lacks = v.entries[id.(uint64)] == nil
		return !lacks
	})
	return lacks
}

// deliver passes a client's connection to a member of its cluster, on this machine if possible.
func (m *Machine) deliver(e *Entry, conn net.Conn, state *tls.ConnectionState) {
	m.awaitCatalog(e)
	if in := m.serving(e.ID); in != nil {
		in.node.Serve(conn)
	} else if conn, ok := m.cfg.Root.Controller.Assign(conn, e.ID); ok {
		if err := m.forward(e, conn, state); err != nil {
			m.reject(conn, err)
		}
	}
}

// catalogWait limits awaitCatalog from the start of the machine, because a logical cluster must
// also restart while the root has no quorum.
const catalogWait = 3 * time.Second

// awaitCatalog delays a client of a cluster with a single member until the machine has the current
// catalog. That member elects itself, even from a disk that predates a move or a deletion.
func (m *Machine) awaitCatalog(e *Entry) {
	left := catalogWait - time.Since(m.opened)
	if left > 0 && (len(e.Machines) == 1 || m.unconfirmed.Load()) {
		select {
		case <-m.ready:
		case <-time.After(left):
		case <-m.ctx.Done():
		}
	}
}

// serving returns the local member of a cluster if it takes client connections, and otherwise nil.
// It also checks the entry, on which the runner may not have acted yet.
func (m *Machine) serving(id uint64) *instance {
	if m.unconfirmed.Load() {
		return nil
	}
	in, e := m.instance(id), m.view.Load().entries[id]
	if in == nil || !in.serving.Load() || e.Phase != active || !e.isHeldBy(m.name) ||
		in.superseded(e) {
		return nil
	}
	return in
}

func (m *Machine) reject(conn net.Conn, why error) {
	if m.ctx.Err() == nil && m.rejected.allow() {
		m.log.Warn("rejected a connection to a logical cluster", "remote-addr",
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

// closeConnections is a portmux.Config.Divert for a port that is only being tested.
func closeConnections(net.Conn) func(net.Conn) {
	return func(conn net.Conn) { _ = conn.Close() }
}
