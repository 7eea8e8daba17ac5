package tlsconfig

import (
	"crypto/tls"
	"net"

	"github.com/kvorum/kvorum/internal/util/netutil"
)

// Listener returns a listener whose connections are closed once the client's certificate is
// revoked. The TLS server on top of it must be configured with s. If s is nil, Listener returns l.
func (s *SharedLists) Listener(l net.Listener) net.Listener {
	if s == nil {
		return l
	}
	return trackingListener{l, s}
}

type trackingListener struct {
	net.Listener
	lists *SharedLists
}

func (l trackingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &trackedConn{Wrapper: netutil.Wrapper{Conn: conn}, lists: l.lists}, nil
}

// TrackDialed takes an outgoing connection after its handshake. The connection that it returns is
// closed once the server's certificate is revoked.
func (s *SharedLists) TrackDialed(conn net.Conn, state tls.ConnectionState) net.Conn {
	tracked := &trackedConn{Wrapper: netutil.Wrapper{Conn: conn}, lists: s}
	if s.admit(tracked, state) != nil { // revoked since the handshake
		_ = tracked.Close()
	}
	return tracked
}

// admit returns an error if a certificate of the remote side is revoked. Otherwise it tracks conn,
// unless that is nil. One lock covers both, so that a concurrent revocation misses no connection.
func (s *SharedLists) admit(conn *trackedConn, state tls.ConnectionState) error {
	remote := RemoteOf(state)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.admitLocked(remote); err != nil {
		return err
	}
	if conn != nil && !conn.closed {
		s.conns[conn] = remote
	}
	return nil
}

func (s *SharedLists) closeAll(revoked []*trackedConn) {
	for _, conn := range revoked {
		s.log.Warn("closed a connection because its certificate was revoked",
			"remote-addr", conn.RemoteAddr().String())
		_ = conn.Close()
	}
}

// trackedConn is a connection that is in SharedLists.conns from its handshake until it is closed.
type trackedConn struct {
	netutil.Wrapper
	lists  *SharedLists
	closed bool // guarded by lists.mu
}

func (c *trackedConn) Close() error {
	c.lists.mu.Lock()
	c.closed = true
	delete(c.lists.conns, c)
	c.lists.mu.Unlock()
	return c.Conn.Close()
}
