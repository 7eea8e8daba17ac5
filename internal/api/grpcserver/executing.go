package grpcserver

import (
	"net/http"
	"slices"
	"time"

	"golang.org/x/net/http2/hpack"
)

// AwaitFlush counts polls instead of time, so that its wait grows on an overloaded host.
const flushPolls, flushPollInterval = 25, 2 * time.Millisecond

// RefuseCalls makes a GracefulStop reject further calls without waiting for the clients to
// acknowledge it. Clients retry those calls, unlike the calls that Stop interrupts.
func (s *Server) RefuseCalls() {
	for _, c := range s.connections() {
		c.mu.Lock()
		if c.drainPing && !c.goneAway && c.err == nil {
			c.refuseCalls()
			c.flushSoon()
		}
		c.mu.Unlock()
	}
}

// AwaitFlush briefly waits for buffered frames to be written, because Stop discards them.
func (s *Server) AwaitFlush() {
	for range flushPolls {
		if !slices.ContainsFunc(s.connections(), (*conn).hasOutput) {
			return
		}
		<-time.After(flushPollInterval)
	}
}

func (c *conn) hasOutput() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.writing || len(c.out) > 0
}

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
