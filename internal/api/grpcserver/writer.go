package grpcserver

import (
	"container/list"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"golang.org/x/net/http2"

	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// streamBufferBytes is how much of a stream's output may be blocked by flow control before its
	// handler blocks too.
	streamBufferBytes = 64 << 10
	// connBufferBytes is the size of the write buffer above which stream handlers block.
	connBufferBytes = 1 << 20
	// quantumBytes is how much a stream may send before it yields to other waiting streams.
	quantumBytes = 32 << 10
	// maxWriteBytes is how much is written under one deadline, so that a slow reader is not
	// mistaken for a stalled one.
	maxWriteBytes = 256 << 10
	// maxSharedFrameBytes limits a DATA frame into which several messages are coalesced.
	maxSharedFrameBytes = 16 << 10
	frameHeader         = 9
)

// writer is the outgoing half of a connection. conn.mu guards it.
type writer struct {
	out       []byte     // the write buffer; nil when empty
	outMemory sendBuffer // owns out
	writing   bool       // a goroutine is writing and will also write newly appended data
	flushing  bool       // runFlush has been started
	last      lastData   // the DATA frame that more data may be added to
	writable  sync.Cond  // signaled when buffered data has been written
	queued    int        // bytes of unary responses that are blocked by flow control
	// ready lists the streams (*stream) that are blocked by the connection's window or by a full
	// write buffer, but not by their own window.
	ready        list.List
	drained      int // bytes of blocked data that the client has read since drainedAt
	drainedAt    time.Time
	writeBegan   time.Time // when the current or last write to the network began
	writeLimited bool      // WriteTimeout applies until the current or next flush ends
}

// lastData locates the most recent DATA frame in out.
type lastData struct {
	st    *stream
	begin int // offset of the frame header
	end   int // end of the payload; the frame can be extended only while this is len(out)
}

// reserve makes space for n more bytes in the write buffer.
func (w *writer) reserve(n int) {
	if n > cap(w.out)-len(w.out) {
		w.out = w.outMemory.grow(w.out, n)
	}
}

// Write implements io.Writer for the Framer by appending to the write buffer.
func (w *writer) Write(b []byte) (int, error) {
	w.reserve(len(b))
	w.out = append(w.out, b...)
	return len(b), nil
}

// appendFrame appends a frame header. The caller appends the payload.
func (w *writer) appendFrame(kind http2.FrameType, flags http2.Flags, id uint32, size int) {
	w.reserve(frameHeader + size)
	w.out = append(w.out, byte(size>>16), byte(size>>8), byte(size), byte(kind), byte(flags),
		byte(id>>24), byte(id>>16), byte(id>>8), byte(id))
}

// flush writes the buffer, unless another goroutine is already writing. The caller has other work,
// such as reading frames, so if data keeps arriving, flush hands over to runFlush. mu is held, and
// released while writing.
func (c *conn) flush() { c.flushUpTo(maxWriteBytes) }

// flushUpTo is like flush, but hands over to runFlush after about limit bytes.
func (c *conn) flushUpTo(limit int) {
	if c.writing {
		return
	}
	defer func() { c.writeLimited = false }()
	for len(c.out) > 0 && (c.err == nil || c.closing) {
		if limit <= 0 && c.err == nil {
			c.flushSoon()
			return
		}
		limit -= len(c.out)
		c.writing = true
		b, memory := c.out, c.outMemory
		c.out, c.outMemory, c.last = nil, sendBuffer{}, lastData{}
		var err error
		for rest := b; len(rest) > 0 && err == nil; {
			c.writeBegan = time.Now()
			_ = c.nc.SetWriteDeadline(c.writeDeadline())
			chunk := rest[:min(len(rest), maxWriteBytes)]
			rest = rest[len(chunk):]
			c.mu.Unlock()
			_, err = c.nc.Write(chunk)
			c.mu.Lock()
		}
		memory.release()
		if err != nil {
			c.failLocked(err)
		}
		c.pumpAll()
		c.writing = false
		c.writable.Broadcast()
	}
}

// writeDeadline returns the deadline of the current write, or zero. Normally there is none, as in
// etcd: a client may be paused for long, and keepalive pings detect a dead one. mu is held.
func (c *conn) writeDeadline() time.Time {
	switch {
	case c.closing:
		return c.writeBegan.Add(closeTimeout)
	case c.writeLimited:
		return c.writeBegan.Add(c.s.cfg.WriteTimeout)
	}
	return time.Time{}
}

// limitWrite applies WriteTimeout to a write in progress. It is called when the server reclaims
// resources, which the writing goroutine may hold. mu is held.
func (c *conn) limitWrite() {
	if c.writing && !c.closing {
		c.writeLimited = true
		_ = c.nc.SetWriteDeadline(c.writeDeadline())
	}
}

// flushWithTimeout is like flush, for a caller that must not wait for a paused client forever.
func (c *conn) flushWithTimeout() {
	if !c.writing {
		c.writeLimited = true
		c.flush()
	}
}

// flushSoon has another goroutine write the buffer, so that data appended right afterward goes into
// the same write. This batches the events sent to a watcher. mu is held.
func (c *conn) flushSoon() {
	if c.writing || c.flushing || c.err != nil {
		return
	}
	c.flushing = true
	c.s.running.Add(1)
	go c.runFlush()
}

func (c *conn) runFlush() {
	defer c.s.running.Done()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flushing = false
	c.flushUpTo(math.MaxInt)
}

// emptyTable is the HPACK instruction that sets the dynamic table size to 0 (RFC 7541, 6.3).
const emptyTable = 0x20

// headers appends a header block, split into CONTINUATION frames if necessary. mu is held.
func (c *conn) headers(st *stream, block []byte, end bool) {
	if c.tableUpdateDue {
		c.tableUpdateDue = false
		block = append([]byte{emptyTable}, block...)
	}
	var flags http2.Flags
	if end {
		flags = http2.FlagHeadersEndStream
	}
	kind := http2.FrameHeaders
	for {
		n := min(len(block), maxFrameBytes)
		if n == len(block) {
			flags |= http2.FlagHeadersEndHeaders
		}
		c.appendFrame(kind, flags, st.id, n)
		c.out = append(c.out, block[:n]...)
		if block = block[n:]; len(block) == 0 {
			break
		}
		kind, flags = http2.FrameContinuation, 0
	}
	c.sentSincePing = true
}

// queue sends as much of b as flow control allows and buffers the rest. It retains b if mayKeep is
// set, and copies it otherwise. mu is held.
func (c *conn) queue(st *stream, b []byte, mayKeep bool) {
	if len(st.waiting) == 0 {
		b = b[c.data(st, b):]
	}
	if len(b) == 0 {
		return
	}
	if c.queued == 0 {
		c.drained, c.drainedAt = 0, time.Now()
	}
	if len(st.waiting) == 0 {
		st.progressAt = time.Now()
	}
	c.retain(st, max(st.retained, len(st.waiting)+len(b)))
	if c.backlogCharged > 0 && !c.admitsBacklog(st, st.retained) {
		c.reset(st.id, http2.ErrCodeInternal) // signals an unknown outcome; see resetStalled
		return
	}
	c.countQueued(st, len(b))
	if c.queued > closeFactor*c.s.cfg.MaxQueuedBytes && c.isStalled() {
		c.failLocked(errors.New(
			"the client keeps sending requests but does not read the responses"))
		return
	}
	if mayKeep && len(st.waiting) == 0 {
		st.waiting = b
	} else {
		if len(st.waiting)+len(b) > minSendBytes { // many streams may have a few bytes blocked
			st.waiting = st.waitingMemory.grow(st.waiting, len(b))
			c.retain(st, max(st.retained, cap(st.waiting)))
		}
		st.waiting = append(st.waiting, b...)
	}
	c.markReady(st)
}

// countQueued adds n to c.queued if the stream carries a unary call. Streams and HTTP requests are
// not counted: their handlers block while the client does not read, which already limits their
// output, and they must not cause other calls to be rejected. mu is held.
func (c *conn) countQueued(st *stream, n int) {
	if st.plain == nil && (st.method == nil || st.method.stream == nil) {
		c.queued += n
	}
}

const (
	// minDrainBytes is how much a client must read within StallTimeout to not count as stalled.
	minDrainBytes = 1 << 20
	// A stalled client is disconnected when its queued responses reach closeFactor times
	// MaxQueuedBytes. The queue can exceed MaxQueuedBytes because calls that have already started
	// still respond.
	closeFactor = 8
)

// isStalled reports whether the client has stopped reading its responses. mu is held.
func (c *conn) isStalled() bool {
	return c.queued > 0 && !c.shared && time.Since(c.drainedAt) > c.s.cfg.StallTimeout
}

// markReady adds a stream to the ready list if it has blocked data and its own window is open. mu
// is held.
func (c *conn) markReady(st *stream) {
	if len(st.waiting) > 0 && st.sendWindow > 0 && st.readyElem == nil {
		st.readyElem = c.ready.PushBack(st)
	}
}

// unmarkReady removes a stream from the ready list. mu is held.
func (c *conn) unmarkReady(st *stream) {
	if st.readyElem != nil {
		c.ready.Remove(st.readyElem)
		st.readyElem = nil
	}
}

// data appends DATA frames with as much of b as flow control allows, and returns the number of
// bytes. mu is held.
func (c *conn) data(st *stream, b []byte) int {
	c.countForProbe(len(b))
	sent := 0
	for sent < len(b) {
		if st.unsent == 0 {
			st.unsent = st.unitSize(b[sent:])
		}
		n := min(int64(min(st.unsent, len(b)-sent, c.maxSendFrame)), c.sendWindow, st.sendWindow)
		if n <= 0 || len(c.out) >= maxOutBytes || sent >= quantumBytes && c.ready.Len() > 0 {
			break
		}
		c.sendWindow -= n
		st.sendWindow -= n
		st.unsent -= int(n)
		if frameHeader+int(n) > cap(c.out)-len(c.out) { // grow once, rather than for every frame
			sendable := min(int64(len(b)-sent), n+c.sendWindow, n+st.sendWindow)
			c.reserve(frameHeader + max(int(n), min(int(sendable), maxOutBytes-len(c.out))))
		}
		c.appendData(st, int(n))
		c.out = append(c.out, b[sent:sent+int(n)]...)
		c.last.end = len(c.out)
		sent += int(n)
	}
	if sent > 0 {
		c.sentSincePing = true
	}
	return sent
}

// appendData appends the header of a DATA frame, or extends the previous frame. For clients known
// to support it, small messages share a frame, which saves work on both sides. The caller appends
// the payload. mu is held.
func (c *conn) appendData(st *stream, size int) {
	had := len(c.out) - c.last.begin - frameHeader
	if st.req.coalesce && c.last.st == st && c.last.end == len(c.out) &&
		had+size <= min(c.maxSendFrame, maxSharedFrameBytes) {
		size += had
		h := c.out[c.last.begin:]
		h[0], h[1], h[2] = byte(size>>16), byte(size>>8), byte(size)
		return
	}
	c.last = lastData{st: st, begin: len(c.out)}
	c.appendFrame(http2.FrameData, 0, st.id, size)
}

// unitSize returns how many bytes at the start of b may share a frame. That is normally one
// length-prefixed message, because some clients and proxies expect each message to start a new
// frame. It is all of b for non-gRPC responses and for clients that support coalescing.
func (st *stream) unitSize(b []byte) int {
	if st.method == nil || st.req.coalesce {
		return len(b)
	}
	return messagePrefix + int(binary.BigEndian.Uint32(b[1:]))
}

// pump sends a stream's data that was blocked by flow control. mu is held.
func (c *conn) pump(st *stream) {
	c.unmarkReady(st)
	if n := c.data(st, st.waiting); n > 0 {
		c.countQueued(st, -n)
		st.progressAt = time.Now()
		if c.drained += n; c.drained >= minDrainBytes {
			c.drained, c.drainedAt = 0, time.Now()
		}
		if st.waiting = st.waiting[n:]; len(st.waiting) == 0 {
			st.resumedAt = st.progressAt
			st.releaseWaiting()
		}
		c.writable.Broadcast()
	}
	c.markReady(st)
	if len(st.waiting) == 0 && (st.trailers != nil || st.noTrailers) {
		c.finish(st)
	}
}

// releaseWaiting frees the stream's send buffer after it has been sent or dropped. mu is held.
func (st *stream) releaseWaiting() {
	st.waiting = nil
	st.waitingMemory.release()
	st.c.retain(st, 0)
	if st.pooled != nil {
		responseBuffers.put(st.pooled, *st.pooled)
		st.pooled = nil
	}
}

// pumpAll sends the data that was blocked by the connection's window or by a full write buffer. mu
// is held.
func (c *conn) pumpAll() {
	for c.ready.Len() > 0 && c.sendWindow > 0 && len(c.out) < maxOutBytes {
		c.pump(c.ready.Front().Value.(*stream))
	}
}

// finish sends the trailers of a call whose messages have all been sent, and removes the stream. mu
// is held.
func (c *conn) finish(st *stream) {
	if st.closed {
		return
	}
	if st.noTrailers {
		c.appendFrame(http2.FrameData, http2.FlagDataEndStream, st.id, 0)
	} else {
		c.headers(st, st.trailers, true)
	}
	if !st.halfClosed && c.linger(st) {
		return
	}
	if !st.halfClosed {
		// The client is still sending, and the rest of its request is no longer needed.
		_ = c.fr.WriteRSTStream(st.id, http2.ErrCodeNo)
	}
	c.resets = max(0, c.resets-1)
	c.remove(st)
}

// reset sends RST_STREAM and drops the stream if it still exists. mu is held.
func (c *conn) reset(id uint32, code http2.ErrCode) {
	_ = c.fr.WriteRSTStream(id, code)
	if st := c.streams[id]; st != nil {
		c.limitWrite()
		c.drop(st, http2.StreamError{StreamID: id, Code: code})
	}
}

// drop removes a call without sending a response. mu is held.
func (c *conn) drop(st *stream, cause error) {
	st.cancel(cause)
	c.countQueued(st, -len(st.waiting))
	c.unmarkReady(st)
	st.releaseWaiting()
	st.trailers, st.noTrailers = nil, false
	c.remove(st)
	if c.inliner.running {
		wait.Signal(c.inliner.wake) // the stream may have an inline call
	}
}

// remove removes a stream from the connection and releases its memory. mu is held.
func (c *conn) remove(st *stream) {
	if c.streams[st.id] != st {
		return
	}
	delete(c.streams, st.id)
	st.closed = true
	c.unread -= st.buffered
	c.working -= st.working
	c.setExecuting(st, 0)
	st.held, st.buffered, st.working = 0, 0, 0
	c.chargeRequests()
	st.inbox, st.part = nil, nil
	if st.plain != nil && st.plain.lingers {
		c.lingering = slices.DeleteFunc(c.lingering,
			func(other *stream) bool { return other == st })
	}
	if !st.started {
		c.active--
		if st.triedInline {
			c.recycle(st)
		}
	}
	st.cancel(nil) // cancel the handler if it is still running
	st.arrived.Broadcast()
	c.writable.Broadcast()
	if st.plain != nil {
		c.watchIdle()
	}
	c.closeIfDone()
}

// returnConnWindow returns n bytes of the connection's flow-control window to the client. mu is
// held.
func (c *conn) returnConnWindow(n int) {
	c.recvUnacked += int32(n)
	if c.recvUnacked >= c.s.cfg.ConnWindowBytes/2 {
		_ = c.fr.WriteWindowUpdate(0, uint32(c.recvUnacked))
		c.recvWindow += int64(c.recvUnacked)
		c.recvUnacked = 0
	}
}
