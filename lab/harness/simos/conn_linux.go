package simos

import (
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"
)

const (
	// windowBytes is how much a connection buffers before a write blocks.
	windowBytes = 1 << 20
	// keepAliveTime is how long an idle connection takes to notice that its peer has rebooted.
	keepAliveTime = 10 * time.Second
)

// conn is one end of a TCP connection.
type conn struct {
	owner   *Process
	server  *Machine // the end that has accepted it
	address netip.AddrPort
	peer    *conn

	incoming      []segment
	incomingBytes int
	closed, reset bool

	readDeadline, writeDeadline time.Time
	changed, drained            event
}

// segment is data in flight, or with err, the end of the stream.
type segment struct {
	due  time.Time
	data []byte
	err  error
}

func (c *conn) link() Link {
	l := c.owner.world.link(c.owner.machine, c.peer.owner.machine)
	l.Silent = l.Silent || (l.Firewalled == c.server && !l.Stateful)
	return l
}

func (l Link) carries(s segment) bool { return !l.Silent && (l.MTU == 0 || len(s.data) <= l.MTU) }

func (c *conn) check(op string, deadline time.Time) error {
	switch {
	case c.closed:
		return socketError(op, c.peer.address, net.ErrClosed)
	case c.reset:
		return c.resetError(op)
	case !deadline.IsZero() && !deadline.After(time.Now()):
		return socketError(op, c.peer.address, os.ErrDeadlineExceeded)
	}
	return nil
}

func (c *conn) resetError(op string) error {
	return socketError(op, c.peer.address, os.NewSyscallError(op, syscall.ECONNRESET))
}

func (c *conn) Read(b []byte) (int, error) {
	for {
		if err := c.check("read", c.readDeadline); err != nil {
			return 0, err
		}
		until := c.readDeadline
		if len(c.incoming) > 0 && c.link().carries(c.incoming[0]) {
			next := &c.incoming[0]
			if !next.due.After(time.Now()) {
				return c.take(next, b)
			}
			if until.IsZero() || next.due.Before(until) {
				until = next.due
			}
		}
		c.changed.wait(until)
	}
}

func (c *conn) take(next *segment, b []byte) (int, error) {
	if next.err != nil {
		return 0, next.err
	}
	n := copy(b, next.data)
	if next.data = next.data[n:]; len(next.data) == 0 {
		c.incoming = slices.Delete(c.incoming, 0, 1)
	}
	c.incomingBytes -= n
	c.peer.drained.signal()
	return n, nil
}

func (c *conn) Write(b []byte) (int, error) {
	for {
		if err := c.check("write", c.writeDeadline); err != nil || len(b) == 0 {
			return 0, err
		}
		if c.peer.closed && !c.link().Silent { // the peer's kernel responds with a reset
			if c.peer.incomingBytes >= windowBytes {
				// A reset also ends reads. gRPC would otherwise keep using the connection.
				c.incoming = []segment{{err: c.resetError("read")}}
				c.changed.signal()
				return 0, c.resetError("write")
			}
			c.incoming[len(c.incoming)-1].due = time.Now()
			c.changed.signal()
		}
		if c.peer.incomingBytes < windowBytes {
			c.send(segment{data: slices.Clone(b)})
			return len(b), nil
		}
		c.drained.wait(c.writeDeadline)
	}
}

func (c *conn) send(s segment) {
	w, to := c.owner.world, c.peer
	w.work++
	s.due = time.Now().Add(w.delay(c.link()))
	to.incoming, to.incomingBytes = append(to.incoming, s), to.incomingBytes+len(s.data)
	if len(to.incoming) == 1 {
		to.changed.signal()
	}
}

func (c *conn) CloseWrite() error {
	c.send(segment{err: io.EOF})
	return nil
}

func (c *conn) Close() error {
	if c.closed {
		return socketError("close", c.peer.address, net.ErrClosed)
	}
	defer c.peer.wake()
	defer c.wake()
	if c.closed = true; !c.owner.machine.off {
		return c.CloseWrite()
	}
	c.peer.incoming = []segment{{due: time.Now().Add(keepAliveTime),
		err: c.peer.resetError("read")}}
	return nil
}

func (c *conn) wake() {
	c.changed.signal()
	c.drained.signal()
}

func (c *conn) SetDeadline(t time.Time) error {
	c.readDeadline, c.writeDeadline = t, t
	c.wake()
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.readDeadline = t
	c.changed.signal()
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.writeDeadline = t
	c.drained.signal()
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.address) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.address) }
