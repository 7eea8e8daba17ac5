package netutil

import "net"

// ResetOnClose selects whether the remote side sees an error instead of the end of the data when a
// TCP connection is closed, even by the exit of the process. Unsent data is then discarded. It does
// nothing for a Unix socket, which has no such signal.
func ResetOnClose(conn net.Conn, resets bool) {
	tcp, ok := Socket(conn).(*net.TCPConn)
	if !ok {
		return
	}
	lingerSeconds := -1 // the default, which sends the remaining data in the background
	if resets {
		lingerSeconds = 0
	}
	_ = tcp.SetLinger(lingerSeconds) // fails only if the connection is closed
}

// Reset closes a connection so that the remote side sees an error instead of the end of the data.
func Reset(conn net.Conn) {
	ResetOnClose(conn, true)
	// The socket is closed first, because TLS would announce a regular end.
	_ = Socket(conn).Close()
	_ = conn.Close()
}
