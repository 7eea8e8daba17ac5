package grpcserver

import (
	"net/http"
	"slices"

	"golang.org/x/net/http2/hpack"
)

// IsExecuting reports whether a unary call is waiting for the server rather than for its client. It
// ignores the methods for which blocks returns true.
func (s *Server) IsExecuting(blocks func(method string) bool) bool {
	return slices.ContainsFunc(s.connections(), func(c *conn) bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, st := range c.streams {
			if m := st.method; m != nil && m.unary != nil && st.started && !st.headersSent &&
				!blocks(m.full) {
				return true
			}
		}
		return false
	})
}

// isPendingWrite reports whether an HTTP request is not a GET, and has no response yet. mu is held.
func (st *stream) isPendingWrite() bool {
	return !st.headersSent && !slices.ContainsFunc(st.req.plain, func(f hpack.HeaderField) bool {
		return f.Name == ":method" && f.Value == http.MethodGet
	})
}
