package portmux

import (
	"net"
	"testing"
)

// fakeConn counts how often it was closed.
type fakeConn struct {
	net.Conn
	closed int
}

func (c *fakeConn) Close() error { c.closed++; return nil }

func TestOldestPendingConnectionIsEvicted(t *testing.T) {
	l := newPending(3)
	conns := make([]*fakeConn, 6)
	for i := range conns {
		conns[i] = &fakeConn{}
	}
	enter := func(i int) {
		t.Helper()
		if !l.admit(conns[i]) {
			t.Fatalf("connection %d was rejected", i)
		}
	}
	enter(0)
	enter(1)
	enter(2)
	if !l.remove(conns[1]) || conns[1].closed != 0 {
		t.Error("a classified connection was closed")
	}
	enter(3)
	enter(4) // evicts 0
	enter(5) // evicts 2
	for i, want := range []int{1, 0, 1, 0, 0, 0} {
		if conns[i].closed != want {
			t.Errorf("connection %d was closed %d times, want %d", i, conns[i].closed, want)
		}
	}
	if l.remove(conns[0]) {
		t.Error("an evicted connection was still in the set")
	}
	if l.len() != 3 {
		t.Errorf("%d connections are pending", l.len())
	}
	l.closeAll()
	for i := 3; i < 6; i++ {
		if conns[i].closed != 1 {
			t.Errorf("after Close: connection %d was closed %d times", i, conns[i].closed)
		}
	}
	late := &fakeConn{}
	if l.admit(late) || late.closed != 1 || l.remove(late) || l.len() != 0 {
		t.Error("a connection was admitted after closeAll")
	}
}

// len returns the number of connections.
func (p *pendingConns) len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.elements)
}
