package logical_test

import (
	"bufio"
	"context"
	"net"
	"regexp"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

func TestFindingsOfAClosedPeerPort(t *testing.T) {
	testrun.RequireFull(t)
	var closed atomic.Bool
	f := startFleet(t, 3)
	f.lead(1)
	restart := f.restartWith(2, func(_ int, cfg *node.Config) {
		cfg.Server.PeerDialer.Control = func(_, address string, _ syscall.RawConn) error {
			if closed.Load() && address == f.address(3, peerPort) {
				return syscall.EHOSTUNREACH
			}
			return nil
		}
	})
	open := func() { closed.Store(false) }
	restart()
	f.awaitCanStop(3)
	closed.Store(true)
	f.shows(func() {
		f.stopShows(open, 3, health.RestartFails, "a new connection from m2 failed")
	}, health.PeerPortClosed)

	closed.Store(true)
	restart()
	f.shows(open, health.OneWayLink, health.Disconnected)
}

// wrappingListener passes its connections through a function.
type wrappingListener struct {
	net.Listener
	wrap func(net.Conn) net.Conn
}

func (l wrappingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.wrap(conn), nil
}

// wrapPeerPort restarts machine i with a wrapper around its incoming peer connections.
func (f *fleet) wrapPeerPort(i int, wrap func(net.Conn) net.Conn) {
	f.restartWith(i, func(i int, cfg *node.Config) {
		l, err := net.Listen("tcp", f.address(i, peerPort))
		f.must(err)
		cfg.Peers, cfg.PeerListeners = nil, []net.Listener{wrappingListener{l, wrap}}
	})()
}

// lossyConn receives nothing if its first packet is large, until a context is done.
type lossyConn struct {
	net.Conn
	until    context.Context
	received *bufio.Reader
}

func (c *lossyConn) Read(p []byte) (int, error) {
	if c.received == nil {
		c.received = bufio.NewReader(c.Conn)
		if _, err := c.received.Peek(1); err == nil && c.received.Buffered() > 1400 {
			<-c.until.Done()
		}
	}
	return c.received.Read(p)
}

func TestFindingsOfASmallMTU(t *testing.T) {
	testrun.RequireFull(t)
	f := startFleet(t, 3)
	lossy, repair := context.WithCancel(t.Context())
	f.wrapPeerPort(3, func(conn net.Conn) net.Conn { return &lossyConn{Conn: conn, until: lossy} })
	f.shows(repair, health.LargePacketsLost)
}

// lateConn backdates HTTP responses until a context is done.
type lateConn struct {
	net.Conn
	until context.Context
}

var dateYear = regexp.MustCompile(`(\r\nDate: \w+, \d+ \w+) \d{4}`)

func (c lateConn) Write(p []byte) (int, error) {
	if c.until.Err() == nil {
		p = dateYear.ReplaceAll(p, []byte("$1 2001"))
	}
	return c.Conn.Write(p)
}

func TestFindingsOfAWrongClock(t *testing.T) {
	testrun.RequireFull(t)
	f := startFleet(t, 3)
	late, repair := context.WithCancel(t.Context())
	f.wrapPeerPort(3, func(conn net.Conn) net.Conn { return lateConn{conn, late} })
	f.shows(repair, health.ClockSkew)
}
