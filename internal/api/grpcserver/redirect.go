package grpcserver

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// redirectPollInterval is how often Redirect checks whether the calls in flight have finished.
const redirectPollInterval = 2 * time.Millisecond

// Redirect makes clients send their next calls to another server: it drains their connections, and
// closes new ones for the given period. Unlike GracefulStop, it cancels nothing, and the server
// then serves as before. Shared connections are not affected.
//
// It waits until ctx is done or the unary calls in flight have finished, except those for whose
// method blocks returns true.
func (s *Server) Redirect(ctx context.Context, period time.Duration, blocks func(string) bool) {
	s.mu.Lock()
	s.redirectUntil = time.Now().Add(period)
	s.mu.Unlock()
	conns := slices.DeleteFunc(s.connections(), func(c *conn) bool { return c.shared })
	for _, c := range conns {
		c.drain()
	}
	for _, c := range conns {
		for c.expectsResponse(blocks) && wait.For(ctx, redirectPollInterval) {
		}
	}
}

// redirectsLocked reports whether a new connection must be closed.
func (s *Server) redirectsLocked(nc net.Conn) bool {
	return time.Now().Before(s.redirectUntil) && (s.cfg.Shared == nil || !s.cfg.Shared(nc))
}

// expectsResponse reports whether a draining connection has a short unary call, or may yet get one.
func (c *conn) expectsResponse(blocks func(string) bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return false
	}
	for _, st := range c.streams {
		if st.method != nil && st.method.unary != nil && !blocks(st.method.full) {
			return true
		}
	}
	return c.drainPing
}
