package portmux

import "net"

// Inbox is a listener for connections that were accepted elsewhere. It is safe for concurrent use.
type Inbox struct{ *subListener }

// NewInbox returns an Inbox that reports addr as its address.
func NewInbox(addr net.Addr) Inbox { return Inbox{newSubListener(addr)} }

// Deliver blocks until conn has been accepted. If the Inbox is closed, it closes conn.
func (i Inbox) Deliver(conn net.Conn) { i.deliver(conn) }

// BorrowGRPC returns a listener that takes the connections of GRPC until it is closed. Later ones
// wait for GRPC again.
func (p *Port) BorrowGRPC() net.Listener {
	return &subListener{addr: p.grpc.addr, conns: p.grpc.conns, done: make(chan struct{})}
}
