package portmux

import (
	"container/list"
	"net"
	"sync"
)

// pendingConns is a bounded set of unclassified connections. When it is full, a new connection
// evicts the oldest one. Silent connections therefore use bounded resources and cannot lock out
// real clients: a client needs a few round trips, and is evicted only if a full set of newer
// connections arrives in that time. It is safe for concurrent use.
type pendingConns struct {
	limit int

	mu       sync.Mutex
	closed   bool
	elements map[net.Conn]*list.Element
	// order lists the connections, oldest first.
	order list.List
}

// newPending returns a set with the given capacity, which is raised to at least one.
func newPending(limit int) *pendingConns {
	return &pendingConns{limit: max(1, limit), elements: make(map[net.Conn]*list.Element)}
}

// admit adds a connection, and closes the oldest one if the set is full. After closeAll, it closes
// conn and returns false.
func (p *pendingConns) admit(conn net.Conn) (ok bool) {
	oldest, ok := p.add(conn)
	if oldest != nil {
		_ = oldest.Close()
	}
	return ok
}

// add adds conn and returns the connection that the caller must close, if any.
func (p *pendingConns) add(conn net.Conn) (oldest net.Conn, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return conn, false
	}
	if len(p.elements) >= p.limit {
		oldest = p.order.Remove(p.order.Front()).(net.Conn)
		delete(p.elements, oldest)
	}
	p.elements[conn] = p.order.PushBack(conn)
	return oldest, true
}

// remove removes a connection and reports whether it was still in the set. If not, the connection
// has been closed.
func (p *pendingConns) remove(conn net.Conn) (waited bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	element := p.elements[conn]
	if element == nil {
		return false
	}
	p.order.Remove(element)
	delete(p.elements, conn)
	return true
}

// has reports whether conn is in the set.
func (p *pendingConns) has(conn net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.elements[conn] != nil
}

// each calls visit for every connection. visit must not call methods of p.
func (p *pendingConns) each(visit func(net.Conn)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for conn := range p.elements {
		visit(conn)
	}
}

// closeAll closes all connections in the set and all that are added later.
func (p *pendingConns) closeAll() {
	p.mu.Lock()
	conns := p.elements
	p.closed, p.elements = true, make(map[net.Conn]*list.Element)
	p.order.Init()
	p.mu.Unlock()
	for conn := range conns {
		_ = conn.Close()
	}
}
