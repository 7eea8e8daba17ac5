package grpcserver

import (
	"context"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/util/budget"
)

const (
	// chargeStep is the unit in which a connection charges the server's budgets, so that
	// small calls do not touch shared counters. It is a power of two.
	chargeStep = 16 << 10
	// callBytes estimates the memory of an open call, and goroutineBytes that of its handler.
	callBytes      = 512
	goroutineBytes = 8 << 10
	// blockedCopies estimates the memory of a handler that is blocked in SendMsg, as a multiple of
	// the encoded message. The handler also holds the message and the data that it was built from.
	blockedCopies = 3
	// pressureShare is the fraction of the response budget that stalled streams may hold while the
	// member is short of memory.
	pressureShare = 4
)

// usage is a connection's share of the server's budgets. conn.mu guards it.
type usage struct {
	working         int  // bytes of open calls and of the requests that handlers hold
	headerBlock     int  // bytes of the header block that readLargeHeaders is receiving
	retained        int  // bytes of responses that wait for the client
	executing       int  // the part of working from unary calls that end without further input
	stuck           bool // none of those calls has ended since pushBack timed out
	requestsCharged int
	backlogCharged  int
	reclaimedAt     time.Time
}

// addWorking charges n more bytes to a call until it ends. mu is held.
func (c *conn) addWorking(st *stream, n int) {
	if st.closed {
		return
	}
	st.working += n
	c.working += n
	c.chargeRequests()
}

// chargeRequests updates the connection's charge to Config.Requests. mu is held.
func (c *conn) chargeRequests() {
	want := (c.unread + c.working + c.headerBlock) &^ (chargeStep - 1)
	if want != c.requestsCharged {
		c.s.cfg.Requests.Add(int64(want - c.requestsCharged))
		c.requestsCharged = want
	}
}

// admits reports whether the request budget covers the memory that a call holds. mu is held.
func (c *conn) admits(st *stream) bool {
	return c.requestsCharged == 0 || c.s.cfg.Requests.Admits(int64(st.buffered+st.working))
}

// allocate charges n bytes that a handler is about to allocate for its request.
func (st *stream) allocate(n int) error {
	c := st.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if st.closed {
		return (*serverStream)(st).closedError()
	}
	if c.addWorking(st, n); !c.admits(st) {
		c.addWorking(st, -n)
		return c.s.cfg.ErrBusy
	}
	return nil
}

// free undoes allocate.
func (st *stream) free(n int) {
	st.c.mu.Lock()
	defer st.c.mu.Unlock()
	st.c.addWorking(st, -n)
}

// reject ends a call with an error and frees its memory at once. mu is held.
func (c *conn) reject(st *stream, err error) {
	// Reset the stream if a status cannot be sent: for a non-gRPC request, or if it would be queued
	// behind data that the client has not read.
	if st.plain != nil || len(st.waiting) > 0 {
		c.reset(st.id, http2.ErrCodeEnhanceYourCalm)
		return
	}
	c.sendStatus(st, status.Convert(err))
}

// hasTooMuchUnread reports whether the connection exceeds MaxUnreadBytes even without
// its stalled streams. mu is held.
func (c *conn) hasTooMuchUnread(current *stream) bool {
	if c.shared || c.unread <= c.s.cfg.MaxUnreadBytes {
		return false
	}
	c.resetStalled(current)
	return c.unread > c.s.cfg.MaxUnreadBytes
}

// retain sets the bytes that are held for a call's unsent response. mu is held.
func (c *conn) retain(st *stream, n int) {
	c.retained += n - st.retained
	st.retained = n
	c.chargeBacklog()
}

// addRetained charges n more bytes for a message whose handler waits for the client. If the unsent
// responses then exceed their budget, it resets the stream. mu is held.
func (c *conn) addRetained(st *stream, n int) {
	c.retained += n
	c.chargeBacklog()
	if n > 0 && c.backlogCharged > 0 && !c.admitsBacklog(st, n) {
		c.reset(st.id, http2.ErrCodeInternal) // clients resume their watches after this code
		c.flushSoon()
	}
}

// chargeBacklog updates the connection's charge to Config.Responses. mu is held.
func (c *conn) chargeBacklog() {
	if want := c.retained &^ (chargeStep - 1); want != c.backlogCharged {
		c.s.cfg.Backlog.Add(int64(want - c.backlogCharged))
		c.s.cfg.Responses.AddFor(c.host, int64(want-c.backlogCharged))
		c.backlogCharged = want
	}
}

// resetStalled resets all calls, except spared, that hold a lot of memory and have made no progress
// for StallTimeout. The code is INTERNAL_ERROR because clients treat it as an unknown outcome: the
// call may be a write that was applied. mu is held.
func (c *conn) resetStalled(spared *stream) {
	now := time.Now()
	if now.Sub(c.reclaimedAt) < c.s.cfg.StallTimeout/10 {
		return
	}
	c.reclaimedAt = now
	for _, st := range c.streams {
		if st != spared && st.buffered+st.retained > budget.SmallBytes &&
			now.Sub(st.progressAt) > c.s.cfg.StallTimeout {
			c.reset(st.id, http2.ErrCodeInternal)
			c.flushSoon()
		}
	}
}

// reclaim frees the memory of stalled calls on all connections, in the background.
func (s *Server) reclaim() {
	s.evictSoon()
	go func() { // the caller may hold a connection's lock
		for _, c := range s.connections() {
			c.mu.Lock()
			c.resetStalled(nil)
			c.limitWrite() // no budget covers the write buffer
			c.mu.Unlock()
		}
	}()
}

// addHandler counts a new handler of a stream or HTTP request, if Config.Handlers allows one.
func (c *conn) addHandler() bool { return c.handlers == nil || c.handlers.Acquire() }

func (c *conn) removeHandler() {
	if c.handlers != nil {
		c.handlers.Release()
	}
}

// Park declares that the call of ctx is about to block for an unlimited time, and no longer uses
// the results that it has read. The call releases their memory, and from then on counts as a stream
// instead of a request. Park does nothing unless ctx belongs to a call of a Server.
func Park(ctx context.Context) {
	t, ok := grpc.ServerTransportStreamFromContext(ctx).(*transportStream)
	if !ok {
		return
	}
	st, c := (*stream)(t), t.c
	st.response.Release()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setExecuting(st, 0)
	c.writable.Broadcast()
	if !st.isStreaming() && !st.parked && !st.closed && c.addHandler() {
		st.parked = true
		c.addWorking(st, -goroutineBytes-callBytes)
	}
}

// addGoroutine charges the goroutine of a unary call. mu is held.
func (c *conn) addGoroutine(st *stream) {
	if c.addWorking(st, goroutineBytes); !st.closed {
		c.setExecuting(st, st.executing+goroutineBytes)
	}
}

// setExecuting sets a call's part of usage.executing. mu is held.
func (c *conn) setExecuting(st *stream, n int) {
	c.stuck = c.stuck && n >= st.executing
	c.executing += n - st.executing
	st.executing = n
}

// pushBack stops reading a connection while the request budget is nearly full and the connection's
// own calls are about to free some of it. The client then waits instead of being rejected. Pings
// and cancellations wait too, so the pause ends if the calls do not. mu is held, and released while
// waiting.
func (c *conn) pushBack() {
	if !c.mustPushBack() {
		return
	}
	c.flushSoon()
	defer time.AfterFunc(c.s.cfg.StallTimeout/5, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.stuck = true
		c.writable.Broadcast()
	}).Stop()
	for c.mustPushBack() {
		c.writable.Wait()
	}
}

// mustPushBack is false while a response waits, because that requires the client's WINDOW_UPDATE.
// It is also false if other servers that share the budget hold nearly all of it.
func (c *conn) mustPushBack() bool {
	b := c.s.cfg.Requests
	return c.executing > budget.SmallBytes && b.NearlyFull() && b.Held() > b.Used()/16 &&
		!c.stuck && c.queued == 0 && !c.shared && c.err == nil
}

// admitsBacklog reports whether st may keep n bytes that wait for its client. Clients that have
// stopped reading must bear the shortage that they cause. Their streams are therefore reset before
// the budget is full, and a stream that has recently caught up may exceed it by a quarter. mu is
// held.
func (c *conn) admitsBacklog(st *stream, n int) bool {
	b := c.s.cfg.Backlog
	c.s.evictSoon()
	if time.Since(st.resumedAt) < c.s.cfg.StallTimeout {
		return b.Admits(int64(n)) || b.Used() <= b.Limit()/4*5
	}
	return b.Admits(int64(n)) &&
		(!st.isStreaming() || n <= budget.SmallBytes || b.Used()-int64(n) <= c.s.stalledLimit())
}

func (st *stream) isStreaming() bool { return st.method != nil && st.method.stream != nil }

// stalledLimit returns the size of the unsent responses above which only streams that are being
// read may add to them. It is lower under memory pressure, so that unread responses do not cause
// other clients' writes to be rejected.
func (s *Server) stalledLimit() int64 {
	if s.cfg.Responses.UnderPressure() {
		return s.cfg.Backlog.Limit() / pressureShare
	}
	return s.cfg.Backlog.Limit()
}

// evictSoon starts evictStalled if the unsent responses are close to their limit.
func (s *Server) evictSoon() {
	if s.cfg.Backlog.Used() > s.stalledLimit()/4*3 && s.evicting.CompareAndSwap(false, true) {
		go s.evictStalled()
	}
}

// evictStalled resets streams whose clients have not read for a fifth of StallTimeout, until the
// unsent responses fill at most half of stalledLimit. Streams that have only just stalled get that
// time too, and are then reset without waiting for another client to need the memory.
func (s *Server) evictStalled() {
	defer s.evicting.Store(false)
	if s.resetStalledStreams(); s.cfg.Backlog.Used() <= s.stalledLimit()/4*3 {
		return
	}
	select {
	case <-time.After(s.cfg.StallTimeout / 5):
		s.resetStalledStreams()
	case <-s.ctx.Done():
	}
}

func (s *Server) resetStalledStreams() {
	for _, c := range s.connections() {
		c.mu.Lock()
		for _, st := range c.streams {
			if st.isStreaming() && len(st.waiting) > 0 &&
				time.Since(st.progressAt) >= s.cfg.StallTimeout/5 &&
				s.cfg.Backlog.Used() > s.stalledLimit()/2 {
				c.reset(st.id, http2.ErrCodeInternal)
				c.flushSoon()
			}
		}
		c.mu.Unlock()
	}
}

// Abort resets the call of ctx, which ends a SendMsg that waits for the client. It does nothing
// unless ctx belongs to a call of a Server.
func Abort(ctx context.Context) {
	st, ok := grpc.ServerTransportStreamFromContext(ctx).(*transportStream)
	if !ok {
		return
	}
	st.c.mu.Lock()
	defer st.c.mu.Unlock()
	if !st.closed {
		st.c.reset(st.id, http2.ErrCodeInternal)
		st.c.flushSoon()
	}
}
