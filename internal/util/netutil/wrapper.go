package netutil

import (
	"errors"
	"net"
)

// Wrapper is embedded, in place of net.Conn, by a connection that wraps another. It keeps the
// layers below available to Find, and half-closing to CloseWrite.
type Wrapper struct{ net.Conn }

// NetConn returns the wrapped connection, like the method of tls.Conn.
func (w Wrapper) NetConn() net.Conn { return w.Conn }

// CloseWrite shuts down the writing side of the wrapped connection.
func (w Wrapper) CloseWrite() error { return CloseWrite(w.Conn) }

// CloseWrite shuts down the writing side of a connection. It returns errors.ErrUnsupported for one
// that cannot be half-closed, such as a pipe.
func CloseWrite(conn net.Conn) error {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Find returns the outermost layer of a connection that has the type T.
func Find[T net.Conn](conn net.Conn) (layer T, found bool) {
	for ; conn != nil && !found; conn = unwrap(conn) {
		layer, found = conn.(T)
	}
	return layer, found
}

// Socket returns the connection below all wrappers, such as TLS.
func Socket(conn net.Conn) net.Conn {
	for inner := unwrap(conn); inner != nil; inner = unwrap(conn) {
		conn = inner
	}
	return conn
}

// unwrap returns the next layer below conn, or nil.
func unwrap(conn net.Conn) net.Conn {
	if outer, ok := conn.(interface{ NetConn() net.Conn }); ok {
		return outer.NetConn()
	}
	return nil
}
