package hostclient

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
)

// session assigns sequence numbers to calls.
type session struct {
	id uint64

	mu   sync.Mutex
	next uint64
	// low is the lowest call number that is still in flight, or next if there is none.
	low  uint64
	open map[uint64]bool // calls in flight
}

// A session caches the result of every call after its oldest call in flight, so a long poll would
// fill it up. A session therefore takes no new calls while it has too many such results, and the
// client uses another one in the meantime.
const (
	// maxPinnedCalls is that limit. Each call in flight adds two, because concurrent calls complete
	// out of order.
	maxPinnedCalls = 16
	// maxWindowCalls limits the calls of both kinds together, well below host.MaxOpenCalls.
	maxWindowCalls = 1024
)

// begin assigns a number to a call, unless the session is full.
func (s *session) begin() (call uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next-s.low >= uint64(min(maxPinnedCalls+3*len(s.open), maxWindowCalls)) {
		return 0, false
	}
	call = s.next
	s.next++
	s.open[call] = true
	return call, true
}

func (s *session) end(call uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, call)
	for s.low < s.next && !s.open[s.low] {
		s.low++
	}
}

func (s *session) text(call uint64) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return fmt.Sprintf("%d/%d/%d", s.id, call, s.low)
}

// begin assigns a session and a number to a call, opening a session if necessary. Concurrent
// callers share one attempt.
func (c *Client) begin(ctx context.Context) (*session, uint64, error) {
	for {
		c.mu.Lock()
		for _, s := range *c.sessions {
			if call, ok := s.begin(); ok {
				c.mu.Unlock()
				return s, call, nil
			}
		}
		opening := c.opening
		if opening == nil {
			c.opening = make(chan struct{})
		}
		c.mu.Unlock()
		if opening == nil {
			if err := c.openSession(ctx); err != nil {
				return nil, 0, err
			}
			continue
		}
		select {
		case <-opening:
		case <-ctx.Done():
			return nil, 0, status.FromContextError(ctx.Err()).Err()
		}
	}
}

func (c *Client) openSession(ctx context.Context) error {
	var resp *hostpb.OpenSessionResponse
	err := c.send(ctx, func(ctx context.Context, opts ...grpc.CallOption) (err error) {
		resp, err = c.host.OpenSession(ctx, &hostpb.OpenSessionRequest{}, opts...)
		return err
	}, always)
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.opening)
	c.opening = nil
	if _, wrongGroup := err.(groupError); wrongGroup {
		return err
	}
	if err = withoutUnknown(err); err != nil {
		// Even if a session was opened, the caller's own call had no effect.
		return status.Error(status.Code(err), "open session: "+status.Convert(err).Message())
	}
	// A group that was rolled back to a copy of its data directories issues a session ID a second
	// time. A random first call number keeps the two holders from receiving each other's results.
	first := rand.Uint64N(1 << 62)
	*c.sessions = append(*c.sessions, &session{
		id: resp.GetSession(), next: first, low: first, open: make(map[uint64]bool),
	})
	return nil
}

// forget drops a session that has expired.
func (c *Client) forget(s *session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	*c.sessions = slices.DeleteFunc(*c.sessions, func(other *session) bool { return other == s })
}

// isSessionLost reports whether a member rejected a call because the session has expired, or
// because another client holds the same session ID and has acknowledged higher call numbers.
func isSessionLost(err error) bool {
	if u, ok := err.(*unknownError); ok {
		err = u.error
	}
	s := status.Convert(err)
	return s.Code() == codes.Aborted && strings.HasPrefix(s.Message(), hostpb.ExpiredText) ||
		s.Code() == codes.AlreadyExists && strings.HasPrefix(s.Message(), hostpb.AnsweredText)
}
