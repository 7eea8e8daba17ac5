package portmux

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"strings"

	"github.com/kvorum/kvorum/internal/util/netutil"
)

// bufferedResponseBytes is a size of a response that fits into the send buffer of any socket.
// net/http gives only smaller responses a Content-Length automatically.
const bufferedResponseBytes = 4 << 10

type connKey struct{}

// ConfigureHTTP prepares a server, whose Handler must be set, for the connections of Port.HTTP. It
// sets Request.TLS, and makes sure that a response that is cut off does not look complete.
func ConfigureHTTP(s *http.Server) *http.Server {
	handler, connContext := s.Handler, s.ConnContext
	s.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		if connContext != nil {
			ctx = connContext(ctx, conn)
		}
		return context.WithValue(ctx, connKey{}, &httpConn{conn, State(conn)})
	}
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, ok := r.Context().Value(connKey{}).(*httpConn)
		if !ok { // another server has passed the request on
			handler.ServeHTTP(w, r)
			return
		}
		if r.TLS == nil {
			r.TLS = conn.state
		}
		// A WebSocket takes over the connection, and has its own frames.
		if r.ProtoAtLeast(1, 1) || strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
			handler.ServeHTTP(w, r)
			return
		}
		conn.serveUnframed(handler, w, r)
	})
	return s
}

type httpConn struct {
	conn  net.Conn
	state *tls.ConnectionState
}

// serveUnframed serves a request of HTTP/1.0, which proxies such as nginx still send. Closing the
// connection marks the end of such a response. Until the response is complete, anything that closes
// the connection must therefore reset it: a failed handler, a timeout, a shutdown or a crash.
func (c *httpConn) serveUnframed(handler http.Handler, w http.ResponseWriter, r *http.Request) {
	c.setUnfinished(true)
	counted := &countingWriter{ResponseWriter: w}
	handler.ServeHTTP(counted, r) // a panic skips the rest
	// Flush also reports an earlier write that has failed.
	if counted.sizeBytes <= bufferedResponseBytes || counted.FlushError() == nil {
		c.setUnfinished(false)
	}
}

func (c *httpConn) setUnfinished(unfinished bool) {
	netutil.ResetOnClose(c.conn, unfinished)
	if conn, ok := netutil.Find[*replayConn](c.conn); ok {
		conn.unfinished.Store(unfinished)
	}
}

// countingWriter counts the bytes of a response body.
type countingWriter struct {
	http.ResponseWriter
	sizeBytes int
}

// Write implements http.ResponseWriter.
func (w *countingWriter) Write(b []byte) (int, error) {
	w.sizeBytes += len(b)
	return w.ResponseWriter.Write(b)
}

// Flush implements http.Flusher.
func (w *countingWriter) Flush() { _ = w.FlushError() }

// FlushError supports http.ResponseController.
func (w *countingWriter) FlushError() error {
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// Unwrap supports http.ResponseController.
func (w *countingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
