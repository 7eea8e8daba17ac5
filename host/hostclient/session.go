package hostclient

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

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
	// maxOpeningWait is how long calls wait for another session before they use a full one. Opening
	// a session requires a quorum, and a call such as a stale read does not.
	maxOpeningWait = 500 * time.Millisecond
)

// begin assigns a number to a call, unless the session is full. With force, only the calls in
// flight count.
func (s *session) begin(force bool) (call uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	full := s.next-s.low >= uint64(min(maxPinnedCalls+3*len(s.open), maxWindowCalls))
	if full && (!force || len(s.open) >= maxWindowCalls) {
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

// opening is an attempt to open a session, which concurrent calls share.
type opening struct {
	began time.Time
	done  chan struct{}
	err   error // set before done is closed
}

// begin assigns a session and a number to a call, opening a session if necessary. ctx must have a
// deadline.
func (c *Client) begin(ctx context.Context) (*session, uint64, error) {
	for force := false; ; {
		c.mu.Lock()
		for i, s := range *c.sessions {
			if call, ok := s.begin(force && i == len(*c.sessions)-1); ok {
				c.mu.Unlock()
				return s, call, nil
			}
		}
		opens, canForce := c.opening == nil, !force && len(*c.sessions) > 0
		if opens {
			c.opening = &opening{began: time.Now(), done: make(chan struct{})}
		}
		o := c.opening
		c.mu.Unlock()
		switch {
		case opens && canForce:
			go func() { // ends when the client is closed, at the latest
				ctx, cancel := bounded(context.WithoutCancel(ctx))
				defer cancel()
				_ = c.openSession(ctx) // reported in o.err
			}()
		case opens:
			if err := c.openSession(ctx); err != nil {
				return nil, 0, err
			}
		}
		var overdue <-chan time.Time
		if deadline, _ := ctx.Deadline(); canForce {
			overdue = time.After(min(maxOpeningWait-time.Since(o.began), time.Until(deadline)/2))
		}
		select {
		case <-o.done:
			force = o.err != nil
		case <-overdue:
			force = true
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
	c.opening.err = err
	close(c.opening.done)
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
