package grpcserver

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// Inline starts a unary call, or handles the first message of a stream, without a goroutine.
// message is the encoded request, md its metadata, and ctx the connection's context. Inline returns
// nil if the call must go to its regular handler. It runs on the goroutine that reads the
// connection and must not block. A stream that has more than one request is passed to its regular
// handler after the first.
type Inline func(ctx context.Context, md metadata.MD, message []byte) Call

// Progress is how far Call.Finish has taken a call.
type Progress uint8

const (
	// Finished means that the response or the error is final.
	Finished Progress = iota
	// NeedsGoroutine means that the remaining work is too slow to do inline. A unary call then
	// continues with Wait in its own goroutine. For a stream, the first message is passed to the
	// regular handler.
	NeedsGoroutine
)

// Call is a call that was started inline. Each call belongs to one of three queues, called lanes.
// Calls in the same lane complete in the order in which they were started, so it is enough to wait
// for the oldest.
type Call interface {
	// Lane returns the index of the call's queue: 0, 1 or 2.
	Lane() int
	// Done is closed once Finish will not block.
	Done() <-chan struct{}
	// Finish returns the response. It is called with a nil cause after Done is closed, or earlier
	// with the reason why the call was abandoned. It is called only once, with one exception: if it
	// returns NeedsGoroutine for a unary call, it is followed either by Wait or, if the client has
	// disconnected, by a second Finish with that cause.
	Finish(cause error) (proto.Message, Progress, error)
	// Wait returns the response after Finish has returned NeedsGoroutine.
	Wait(ctx context.Context) (proto.Message, error)
}

// lanes is the number of independently ordered queues of inline calls.
const lanes = 3

// pendingCall is an inline call that has not been answered yet.
type pendingCall struct {
	st       *stream
	call     Call
	message  []byte    // includes the length prefix
	deadline time.Time // zero if there is none
}

// inliner holds a connection's inline calls. conn.mu guards it.
type inliner struct {
	// slow is the number of calls that continue in runSlow. It needs no lock.
	slow atomic.Int32

	lanes   [lanes][]pendingCall
	running bool          // runInline is running
	armed   time.Time     // the deadline that runInline is waiting for; zero if none
	wake    chan struct{} // signals runInline to check the lanes again
	spare   []*stream     // see conn.recycle
}

// beginInline tries to start a call inline for a complete message, and reports whether it did. mu
// is held.
func (c *conn) beginInline(st *stream, message []byte) bool {
	if st.method.inline == nil || message[0] != 0 || c.err != nil {
		return false
	}
	size, ok := st.method.decodedBytes(message[messagePrefix:])
	if c.addWorking(st, size); !ok || size > 0 && !c.admits(st) {
		c.addWorking(st, -size)
		return false // decode will reject the request
	}
	call := st.method.inline(c.ctx, st.req.md, message[messagePrefix:])
	if call == nil {
		c.addWorking(st, -size)
		return false
	}
	c.s.cfg.Count(len(message)-messagePrefix, 0)
	st.started = true
	p := pendingCall{st: st, call: call, message: message, deadline: st.deadline}
	select {
	case <-call.Done():
		c.mu.Unlock()
		a := finish(call, nil)
		c.mu.Lock()
		c.sendResult(p, a)
		return true
	default:
	}
	lane := &c.inliner.lanes[call.Lane()]
	*lane = append(*lane, p)
	switch {
	case !c.inliner.running:
		c.inliner.running = true
		c.inliner.wake = make(chan struct{}, 1)
		c.s.running.Add(1)
		go c.runInline()
	case len(*lane) == 1 || !p.deadline.IsZero() &&
		(c.inliner.armed.IsZero() || p.deadline.Before(c.inliner.armed)):
		wait.Signal(c.inliner.wake)
	}
	return true
}

// runInline responds to inline calls. Calls that complete together are written in one batch.
func (c *conn) runInline() {
	defer c.s.running.Done()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	var ended []pendingCall
	for {
		c.mu.Lock()
		heads, next := c.inliner.heads()
		c.inliner.armed = next
		gone := c.err != nil
		c.mu.Unlock()
		if gone {
			c.abandonAll()
			return
		}
		if next.IsZero() {
			timer.Stop()
		} else {
			timer.Reset(time.Until(next))
		}
		select {
		case <-heads[0]:
		case <-heads[1]:
		case <-heads[2]:
		case <-timer.C:
		case <-c.inliner.wake:
		case <-c.ctx.Done():
		}
		c.mu.Lock()
		ended = c.inliner.take(ended[:0], time.Now())
		c.mu.Unlock()
		c.respondAll(ended)
		clear(ended)
	}
}

// heads returns the Done channel of the oldest call in each lane, and the earliest deadline.
func (i *inliner) heads() (heads [lanes]<-chan struct{}, next time.Time) {
	for lane, calls := range i.lanes {
		if len(calls) > 0 {
			heads[lane] = calls[0].call.Done()
		}
		for _, p := range calls {
			if !p.deadline.IsZero() && (next.IsZero() || p.deadline.Before(next)) {
				next = p.deadline
			}
		}
	}
	return heads, next
}

// take removes the calls that have completed, have expired or have lost their client, and appends
// them to out.
func (i *inliner) take(out []pendingCall, now time.Time) []pendingCall {
	for lane, calls := range i.lanes {
		kept := calls[:0]
		for _, p := range calls {
			if p.st.closed || !p.deadline.IsZero() && !now.Before(p.deadline) {
				out = append(out, p)
				continue
			}
			select {
			case <-p.call.Done():
				out = append(out, p)
			default:
				kept = append(kept, p)
			}
		}
		clear(calls[len(kept):])
		i.lanes[lane] = kept
	}
	return out
}

// callResult is the outcome of an inline call: once it has finished, either a length-prefixed
// message in a buffer from inlineBuffers, or an error.
type callResult struct {
	b        []byte
	home     *[]byte
	err      error
	progress Progress
}

func finish(call Call, cause error) callResult {
	resp, progress, err := call.Finish(cause)
	if progress == NeedsGoroutine || err != nil {
		return callResult{err: err, progress: progress}
	}
	home := inlineBuffers.get()
	b, err := appendMessage(*home, resp)
	return callResult{b, home, err, Finished}
}

// maxResultBatchBytes limits the responses that are encoded before any of them is queued.
const maxResultBatchBytes = 4 << 20

// respondAll responds to calls, in one write unless the responses are large.
func (c *conn) respondAll(calls []pendingCall) {
	now := time.Now()
	results := make([]callResult, 0, 16) // on the stack
	size := 0
	for _, p := range calls {
		var cause error
		select {
		case <-p.call.Done():
		default:
			cause = context.Canceled
			if !p.deadline.IsZero() && !now.Before(p.deadline) {
				cause = context.DeadlineExceeded
			}
		}
		a := finish(p.call, cause)
		results = append(results, a)
		if size += cap(a.b); size >= maxResultBatchBytes {
			c.sendResults(calls, results)
			clear(results)
			calls, results, size = calls[len(results):], results[:0], 0
		}
	}
	c.sendResults(calls, results)
}

// sendResults sends each result to the call with the same index.
func (c *conn) sendResults(calls []pendingCall, results []callResult) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for n, a := range results {
		c.sendResult(calls[n], a)
	}
	c.flushWithTimeout() // the other inline calls hold their admission until they are finished
}

// sendResult completes an inline call, or continues it in a goroutine. mu is held.
func (c *conn) sendResult(p pendingCall, a callResult) {
	st := p.st
	switch {
	case a.progress == Finished:
	case st.closed && st.method.stream == nil:
		_, _, _ = p.call.Finish(context.Canceled)
	case st.closed:
	case st.method.stream != nil:
		c.startHandler(st, p.message)
		return
	default:
		st.openContext()
		c.addGoroutine(st)
		c.s.running.Add(1)
		c.inliner.slow.Add(1)
		go c.runSlow(p)
		return
	}
	if !st.closed {
		if a.err == nil {
			c.send(st, a.b, false)
			inlineBuffers.put(a.home, a.b)
		}
		if st.method.stream != nil && a.err == nil && !st.closed {
			c.afterFirst(st)
			return
		}
		c.sendStatus(st, toStatus(a.err))
	}
	c.active--
	c.recycle(st)
}

// maxSpareStreams limits the streams that a connection keeps for reuse.
const maxSpareStreams = 16

// recycle keeps a stream without a pending call for reuse, because a stream is a fifth of the
// memory that a small call allocates. It ignores a stream that is still open, or to which a
// goroutine may refer. The stream remains valid until the next one is opened. mu is held.
func (c *conn) recycle(st *stream) {
	if st.closed && st.ctx == nil && len(c.inliner.spare) < maxSpareStreams &&
		st.req.sizeBytes <= maxCachedHeaderBytes {
		st.first[0] = nil
		c.inliner.spare = append(c.inliner.spare, st)
	}
}

// newStream returns the memory for a stream. The caller overwrites it. mu is held.
func (c *conn) newStream() (st *stream) {
	spare := c.inliner.spare
	last := len(spare) - 1
	if last < 0 {
		return new(stream)
	}
	st, spare[last], c.inliner.spare = spare[last], nil, spare[:last]
	return st
}

// runSlow waits for a slow inline call and sends its response.
func (c *conn) runSlow(p pendingCall) {
	defer c.s.running.Done()
	growStack(0)
	resp, err := p.call.Wait(p.st.ctx)
	c.inliner.slow.Add(-1)
	c.finishUnary(p.st, resp, err)
}

// growStack makes the runtime grow a new goroutine's stack to 16 KiB in one step. A read from
// Pebble would otherwise double it repeatedly and copy deep frames, for a sixth of its CPU time.
//
//go:noinline
func growStack(i int) byte {
	var frame [10 << 10]byte
	return frame[i] // the variable index keeps the compiler from removing the array
}

// onFirst handles a message on a stream whose handler has not started. Only the first message is
// tried inline. mu is held.
func (c *conn) onFirst(st *stream) {
	if message := st.inbox[0]; !st.triedInline && !c.isDraining() {
		st.triedInline = true
		st.inbox[0] = nil
		st.inbox = st.inbox[1:]
		c.consume(st, len(message))
		if c.beginInline(st, message) {
			return
		}
		c.putBack(st, message)
	}
	c.startStream(st)
}

// afterFirst continues a stream after the inline response to its first message. mu is held.
func (c *conn) afterFirst(st *stream) {
	st.started = false
	switch {
	case len(st.inbox) > 0 || c.isDraining():
		c.startStream(st)
	case st.halfClosed:
		c.endFirst(st)
	}
}

// endFirst finishes a stream that the client has half-closed after at most one message. mu is held.
func (c *conn) endFirst(st *stream) {
	if !st.triedInline || len(st.part) > 0 {
		c.startStream(st)
		return
	}
	c.sendStatus(st, status.New(codes.OK, ""))
}

// abandonAll cancels the inline calls of a closed connection.
func (c *conn) abandonAll() {
	c.mu.Lock()
	var all []pendingCall
	for lane := range c.inliner.lanes {
		all = append(all, c.inliner.lanes[lane]...)
		c.inliner.lanes[lane] = nil
	}
	c.mu.Unlock()
	c.respondAll(all)
}
