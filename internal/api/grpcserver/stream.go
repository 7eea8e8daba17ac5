package grpcserver

import (
	"bytes"
	"container/list"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/gzip" // requests may come compressed
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/wire"
)

// messagePrefix is the size of the prefix of a gRPC message: a one-byte compression flag and a
// four-byte length.
const messagePrefix = 5

// stream is one HTTP/2 stream, which carries one call. conn.mu guards its mutable fields.
type stream struct {
	c        *conn
	id       uint32
	method   *method
	req      *request // read-only, because the header cache shares it between calls
	ctx      context.Context
	cancel   context.CancelCauseFunc
	stop     context.CancelFunc // cancels the deadline context; nil without a deadline
	deadline time.Time          // zero if there is none
	began    time.Time          // for Stats

	// Memory accounting; see memory.go.
	working    int
	retained   int
	executing  int
	parked     bool
	resumedAt  time.Time           // when the client last read everything that had been waiting
	progressAt time.Time           // when data last arrived or was sent
	response   *budget.Reservation // nil until openContext is called

	// Receiving side.
	part        []byte    // the start of an incomplete message
	inbox       [][]byte  // complete messages, including their prefixes
	first       [1][]byte // backing array for inbox, because most calls have one message
	buffered    int       // memory used by part, inbox and the headers
	held        int       // bytes in part and inbox that still count against the stream's window
	got         int64     // payload bytes received so far
	window      int64     // bytes that the client may still send
	unacked     int32     // bytes consumed but not yet returned in a WINDOW_UPDATE
	halfClosed  bool      // the client has half-closed the stream
	started     bool      // a handler has started, or an inline call is in progress
	gated       bool      // the call is held until the Gate opens
	triedInline bool      // the first message has been offered to Inline
	closed      bool      // the stream is closed, and nothing more is sent
	arrived     sync.Cond

	// Sending side.
	sendWindow int64
	waiting    []byte  // data blocked by flow control
	pooled     *[]byte // the buffer from responseBuffers that backs waiting
	// waitingMemory owns waiting if that is a large copy.
	waitingMemory sendBuffer
	unsent        int           // remaining bytes of the partially sent message
	readyElem     *list.Element // position in conn.ready, or nil
	header        metadata.MD
	headersSent   bool
	trailer       metadata.MD
	trailers      []byte // the final header block, set once the handler has returned
	noTrailers    bool   // the response ends with an empty DATA frame instead of trailers
	bulk          bool   // SendInBulk was called; only the handler's goroutine uses it
	responded     bool   // RespondInParts was called; only the handler's goroutine uses it

	plain *exchange // nil for a gRPC call
}

// onHeaders opens a stream, or handles the trailers of an open one. mu is held.
func (c *conn) onHeaders(f *http2.MetaHeadersFrame) error {
	id := f.StreamID
	if st := c.streams[id]; st != nil {
		return c.onTrailers(st, f)
	}
	st, err := c.open(id)
	if err != nil {
		return err
	}
	if f.HasPriority() && f.Priority.StreamDep == id {
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
	}
	httpLimit := min(c.s.cfg.MaxHeaderBytes, maxHTTPHeaderBytes)
	if exceeds(f, httpLimit) && c.isHTTPRequest(f.Fields) {
		c.respondHTTP(st, "431",
			fmt.Sprintf("the header list is larger than %d bytes\n", httpLimit))
		return nil
	}
	if exceeds(f, c.s.cfg.MaxHeaderBytes) {
		return c.failCall(st, codes.ResourceExhausted, "the header list is larger than %d bytes",
			c.s.cfg.MaxHeaderBytes)
	}
	if malformed(f.Fields) {
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
	}
	var req *request
	if c.isHTTPRequest(f.Fields) {
		req = parsePlain(f.Fields)
	} else {
		req = parseRequest(f.Fields)
	}
	c.parsed = req
	return c.onRequest(st, req, f.StreamEnded())
}

// onRequest starts a call from its parsed headers. ended is set if the client has already
// half-closed the stream. mu is held.
func (c *conn) onRequest(st *stream, req *request, ended bool) error {
	st.req, st.halfClosed = req, ended
	if req.timeout > 0 {
		st.deadline = c.lastRead.Add(req.timeout)
		c.scheduleExpiry(st.deadline)
	}
	st.progressAt = c.lastRead
	c.addBuffered(st, req.sizeBytes)
	c.addWorking(st, callBytes)
	switch {
	case req.plain != nil:
		c.onHTTPRequest(st)
		return nil
	case httpStatus(req) != "":
		if ended {
			c.respondHTTP(st, httpStatus(req), notGRPC)
		}
		return nil
	case req.err != nil:
		return c.failCall(st, codes.Internal, "%v", req.err)
	case c.queued > c.s.cfg.MaxQueuedBytes && c.isStalled():
		return c.failCall(st, codes.ResourceExhausted,
			"too many unread responses on this connection: read them before sending more requests")
	case c.hasTooMuchUnread(st):
		return c.rejectUnread(st)
	case !c.admits(st):
		c.reject(st, c.s.cfg.ErrBusy)
		return nil
	}
	return c.begin(st)
}

// open creates a stream, unless the ID is invalid or the connection accepts no more calls. mu is
// held.
func (c *conn) open(id uint32) (*stream, error) {
	if id%2 == 0 {
		return nil, http2.ConnectionError(http2.ErrCodeProtocol)
	}
	if id <= c.lastID {
		return nil, http2.ConnectionError(http2.ErrCodeStreamClosed)
	}
	c.lastID = id
	// A stream counts against the limit until its response is sent and its handler has returned.
	if c.goneAway || max(c.active, uint32(len(c.streams))) >= c.s.cfg.MaxStreams {
		return nil, http2.StreamError{StreamID: id, Code: http2.ErrCodeRefusedStream}
	}
	st := c.newStream()
	*st = stream{
		c: c, id: id, req: &noRequest, sendWindow: c.initialWindow,
		window: int64(c.s.cfg.StreamWindowBytes), cancel: func(error) {},
	}
	st.arrived.L = &c.mu
	c.streams[id] = st
	c.active++
	return st, nil
}

// respondHTTP sends a plain-text HTTP response without running a handler. mu is held.
func (c *conn) respondHTTP(st *stream, statusCode, text string) {
	st.headersSent = true
	c.headers(st, encodeBlock(hpack.HeaderField{Name: ":status", Value: statusCode},
		hpack.HeaderField{Name: "content-type", Value: "text/plain"}), false)
	c.queue(st, []byte(text), true)
	st.noTrailers = true
	if len(st.waiting) == 0 {
		c.finish(st)
	}
}

const notGRPC = "this is a gRPC endpoint: use POST with content-type application/grpc\n"

// begin looks up the method, and starts its handler unless it must wait for the request message. mu
// is held.
func (c *conn) begin(st *stream) error {
	c.sawGRPC = true
	st.method = c.s.methods[st.req.path]
	if st.method == nil {
		service, name, _ := strings.Cut(strings.TrimPrefix(st.req.path, "/"), "/")
		if _, known := c.s.services[service]; known {
			return c.failCall(st, codes.Unimplemented, "unknown method %s for service %s", name,
				service)
		}
		return c.failCall(st, codes.Unimplemented, "unknown service %s", service)
	}
	if name := st.req.encoding; name != "" && encoding.GetCompressor(name) == nil {
		return c.failCall(st, codes.Unimplemented,
			"grpc: Decompressor is not installed for grpc-encoding %q", name)
	}
	if st.method.stream != nil {
		if !c.passGate(st, nil) {
			return nil
		}
		if st.method.inline == nil || st.halfClosed || c.isDraining() {
			c.startStream(st)
		}
		return nil
	}
	if st.halfClosed {
		return c.startUnary(st)
	}
	return nil
}

// isIdle reports whether the call is open and has neither a handler, an inline call in progress,
// nor a final status. mu is held.
func (st *stream) isIdle() bool { return !st.started && !st.closed && st.trailers == nil }

// startStream starts the handler of a stream. mu is held.
func (c *conn) startStream(st *stream) {
	if !c.addHandler() {
		if st.started { // set by an inline call that returned NeedsGoroutine
			defer func() { c.active-- }()
		}
		c.reject(st, c.s.cfg.ErrBusy)
		return
	}
	st.openContext()
	st.started = true
	c.s.running.Add(1)
	go c.runStream(st)
}

// openContext creates the call's context.
func (st *stream) openContext() {
	ctx, cancel := context.WithCancelCause(st.c.ctx)
	st.cancel = cancel
	if !st.deadline.IsZero() {
		ctx, st.stop = context.WithDeadline(ctx, st.deadline)
	}
	ctx = metadata.NewIncomingContext(ctx, st.req.md)
	st.response = st.c.s.cfg.Responses.NewReservationFor(st.c.s.cfg.ChargeOf(ctx, st.c.host))
	ctx = budget.NewContext(ctx, st.response)
	if h := st.c.s.cfg.Stats; h != nil {
		ctx = h.TagRPC(ctx, &stats.RPCTagInfo{FullMethodName: st.method.full})
		st.began = time.Now()
		h.HandleRPC(ctx, &stats.Begin{
			BeginTime:      st.began,
			IsClientStream: st.method.stream != nil && st.method.stream.ClientStreams,
			IsServerStream: st.method.stream != nil && st.method.stream.ServerStreams,
		})
	}
	st.ctx = grpc.NewContextWithServerTransportStream(ctx, (*transportStream)(st))
}

// reportEnd notifies Config.Stats that the handler has returned.
func (st *stream) reportEnd(err error) {
	if h := st.c.s.cfg.Stats; h != nil {
		h.HandleRPC(st.ctx, &stats.End{
			BeginTime: st.began, EndTime: time.Now(), Error: toStatus(err).Err(),
		})
	}
}

// failCall fails a call before its handler has started. mu is held.
func (c *conn) failCall(st *stream, code codes.Code, format string, args ...any) error {
	c.sendStatus(st, status.Newf(code, format, args...))
	return nil
}

func (c *conn) rejectUnread(st *stream) error {
	c.reject(st, status.Errorf(codes.ResourceExhausted,
		"incomplete and unread messages on this connection exceed %d bytes: send fewer at once",
		c.s.cfg.MaxUnreadBytes))
	return nil
}

// onTrailers handles the trailers that half-close a stream. mu is held.
func (c *conn) onTrailers(st *stream, f *http2.MetaHeadersFrame) error {
	if st.halfClosed {
		return http2.StreamError{StreamID: st.id, Code: http2.ErrCodeStreamClosed}
	}
	if !f.StreamEnded() || len(f.PseudoFields()) > 0 || exceeds(f, maxHTTPHeaderBytes) {
		return http2.StreamError{StreamID: st.id, Code: http2.ErrCodeProtocol}
	}
	if st.plain != nil {
		st.plain.trailers = f.Fields
	}
	return c.onEnd(st)
}

// onData handles a DATA frame. mu is held.
func (c *conn) onData(f *http2.DataFrame) error {
	size := int64(f.Length)
	if c.recvWindow -= size; c.recvWindow < 0 {
		return http2.ConnectionError(http2.ErrCodeFlowControl)
	}
	c.returnConnWindow(int(size))
	st := c.streams[f.StreamID]
	if st == nil {
		if c.isIdle(f.StreamID) {
			return http2.ConnectionError(http2.ErrCodeProtocol)
		}
		return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeStreamClosed}
	}
	if st.halfClosed {
		return http2.StreamError{StreamID: st.id, Code: http2.ErrCodeStreamClosed}
	}
	if st.window -= size; st.window < 0 {
		return http2.StreamError{StreamID: st.id, Code: http2.ErrCodeFlowControl}
	}
	data := f.Data()
	if len(data) > 0 {
		st.progressAt = c.lastRead
	}
	c.returnStreamWindow(st, int(size)-len(data)) // padding
	st.got += int64(len(data))
	if want := st.req.contentLength; want >= 0 && st.got > want {
		return http2.StreamError{StreamID: st.id, Code: http2.ErrCodeProtocol}
	}
	if st.plain != nil {
		c.onBody(st, data)
	} else if httpStatus(st.req) != "" {
		c.returnStreamWindow(st, len(data))
	} else if err := c.assemble(st, data); err != nil {
		return err
	}
	if f.StreamEnded() && c.streams[st.id] == st {
		return c.onEnd(st)
	}
	return nil
}

// returnStreamWindow returns n bytes of the stream's flow-control window to the client. mu is held.
func (c *conn) returnStreamWindow(st *stream, n int) {
	if n == 0 {
		return
	}
	st.unacked += int32(n)
	if st.unacked >= c.s.cfg.StreamWindowBytes/2 && !st.halfClosed && !st.closed {
		_ = c.fr.WriteWindowUpdate(st.id, uint32(st.unacked))
		st.window += int64(st.unacked)
		st.unacked = 0
	}
}

// assemble splits the received data into gRPC messages. Complete messages count against the
// stream's flow-control window until the handler receives them. An incomplete message is exempt
// from the window if no complete message is queued ahead of it. Instead, its size is limited by
// MaxRequestBytes, and the total size of such messages by MaxUnreadBytes and the server's memory
// budget. The caller holds mu.
func (c *conn) assemble(st *stream, data []byte) error {
	st.held += len(data)
	capacity := st.capacityFor(data)
	c.addBuffered(st, capacity-cap(st.part))
	if c.hasTooMuchUnread(st) {
		return c.rejectUnread(st)
	}
	if capacity > cap(st.part) { // a message that has its memory is never rejected halfway
		if !c.admits(st) {
			c.reject(st, c.s.cfg.ErrBusy)
			return nil
		}
		st.part = append(make([]byte, 0, capacity), st.part...)
	}
	st.part = append(st.part, data...)
	before := len(st.part)
	for len(st.part) >= messagePrefix {
		size := int(binary.BigEndian.Uint32(st.part[1:]))
		if size > c.s.cfg.MaxRequestBytes {
			return c.failCall(st, codes.ResourceExhausted,
				"grpc: received message larger than max (%d vs. %d)", size, c.s.cfg.MaxRequestBytes)
		}
		whole := messagePrefix + size
		if len(st.part) < whole {
			break
		}
		if st.inbox == nil {
			st.inbox = st.first[:0]
		}
		st.inbox = append(st.inbox, st.part[:whole:whole])
		st.part = st.part[whole:]
	}
	if len(st.part) == 0 {
		c.addBuffered(st, -cap(st.part))
		st.part = nil
	}
	if len(st.part) < before {
		st.arrived.Broadcast()
	}
	c.releasePartial(st)
	if len(st.inbox) > 0 && st.isIdle() && st.isStreaming() && !st.gated {
		c.onFirst(st)
	}
	return nil
}

// capacityFor returns the capacity that part needs for data and, if possible, for the rest of its
// message. mu is held.
func (st *stream) capacityFor(data []byte) int {
	need := len(st.part) + len(data)
	if need <= cap(st.part) {
		return cap(st.part)
	}
	capacity, head := need, st.part
	if len(head) == 0 {
		head = data
	}
	if len(head) >= messagePrefix {
		whole := messagePrefix + int(binary.BigEndian.Uint32(head[1:]))
		capacity = max(need, min(whole, partGrowth*need))
	}
	return capacity
}

// partGrowth limits the buffer of an incomplete message to this multiple of the bytes received,
// because a client may announce more than it sends.
const partGrowth = 8

// addBuffered charges n more buffered bytes to a call. mu is held.
func (c *conn) addBuffered(st *stream, n int) {
	st.buffered += n
	c.unread += n
	c.chargeRequests()
}

// releasePartial returns the window held by an incomplete message once the inbox is empty.
// Otherwise a message larger than the window could never be completed. mu is held.
func (c *conn) releasePartial(st *stream) {
	if len(st.inbox) == 0 && len(st.part) > 0 {
		n := st.held
		st.held = 0
		c.returnStreamWindow(st, n)
	}
}

// consume accounts for n bytes that were removed from the inbox. mu is held.
func (c *conn) consume(st *stream, n int) {
	c.addBuffered(st, -n)
	n = min(st.held, n)
	st.held -= n
	c.returnStreamWindow(st, n)
	c.releasePartial(st)
}

// putBack returns a consumed message to the front of the inbox. mu is held.
func (c *conn) putBack(st *stream, message []byte) {
	st.inbox = append([][]byte{message}, st.inbox...)
	c.addBuffered(st, len(message))
}

// onEnd handles the client's half-close of a stream. mu is held.
func (c *conn) onEnd(st *stream) error {
	st.halfClosed = true
	if want := st.req.contentLength; want >= 0 && st.got != want {
		return http2.StreamError{StreamID: st.id, Code: http2.ErrCodeProtocol}
	}
	st.arrived.Broadcast()
	switch {
	case st.plain != nil && st.plain.lingers:
		c.remove(st)
	// Nothing to do: the HTTP handler was woken above, or the response is already queued.
	case st.req.plain != nil || st.noTrailers:
	case httpStatus(st.req) != "":
		c.respondHTTP(st, httpStatus(st.req), notGRPC)
	case st.method == nil || !st.isIdle() || st.gated:
	case st.method.unary != nil:
		return c.startUnary(st)
	default:
		c.endFirst(st)
	}
	return nil
}

// startUnary starts a unary call whose request has been received completely. mu is held.
func (c *conn) startUnary(st *stream) error {
	if len(st.inbox) != 1 || len(st.part) > 0 {
		return c.failCall(st, codes.Internal,
			"a unary call requires exactly one message: got %d, and %d bytes of an incomplete one",
			len(st.inbox),
			len(st.part))
	}
	if !c.passGate(st, st.inbox[0]) {
		return nil
	}
	message := c.takeRequest(st)
	if !c.beginInline(st, message) {
		c.startHandler(st, message)
	}
	return nil
}

// takeRequest consumes the only message of a unary call. mu is held.
func (c *conn) takeRequest(st *stream) []byte {
	message := st.inbox[0]
	st.inbox, st.first[0] = nil, nil
	c.consume(st, len(message))
	c.addWorking(st, len(message))
	c.setExecuting(st, len(message)+callBytes)
	return message
}

// startHandler starts the handler of a call whose first message has been consumed. mu is held.
func (c *conn) startHandler(st *stream, message []byte) {
	if st.method.stream != nil {
		c.putBack(st, message)
		c.startStream(st)
		return
	}
	st.openContext()
	st.started = true
	c.addGoroutine(st)
	c.s.running.Add(1)
	go c.runCall(st, message)
}

// runCall runs the handler of a unary call.
func (c *conn) runCall(st *stream, message []byte) {
	defer c.s.running.Done()
	resp, err := st.method.unary.Handler(st.method.srv, st.ctx,
		func(m any) error { return st.decode(message, m) }, c.s.cfg.unary)
	c.finishUnary(st, resp, err)
}

// finishUnary sends the result of a unary call that ran in its own goroutine.
func (c *conn) finishUnary(st *stream, resp any, err error) {
	home := responseBuffers.get()
	b := *home
	if err == nil && !st.responded {
		// Encode outside of the lock, so that a large response does not block the connection's
		// other calls.
		b, err = appendMessage(b, resp)
	}
	st.reportEnd(err)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !st.closed {
		if err == nil && !st.responded {
			c.send(st, b, true)
		}
		c.sendStatus(st, toStatus(err))
	}
	if len(st.waiting) > 0 {
		*home = b
		st.pooled = home
	} else {
		responseBuffers.put(home, b)
	}
	c.handlerDone(st)
	if c.inliner.slow.Load() > 0 && !c.writing {
		// Reads from disk start together, and usually take less time than a write to the socket.
		// Those that are ready to run can share this write.
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
	}
	c.flush()
}

// runStream runs the handler of a stream.
func (c *conn) runStream(st *stream) {
	defer c.s.running.Done()
	defer c.removeHandler()
	var err error
	if d, handler := st.method.stream, st.method.stream.Handler; c.s.cfg.stream != nil {
		info := &grpc.StreamServerInfo{
			FullMethod: st.method.full, IsClientStream: d.ClientStreams,
			IsServerStream: d.ServerStreams,
		}
		err = c.s.cfg.stream(st.method.srv, (*serverStream)(st), info, handler)
	} else {
		err = handler(st.method.srv, (*serverStream)(st))
	}
	st.reportEnd(err)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !st.closed {
		c.sendStatus(st, toStatus(err))
	}
	c.handlerDone(st)
	c.flush()
}

// handlerDone cleans up after a handler has returned. It is called once per handler. mu is held.
func (c *conn) handlerDone(st *stream) {
	c.active--
	if st.stop != nil {
		st.stop()
	}
	st.cancel(nil)
	st.response.Release()
	if st.parked {
		c.removeHandler()
	}
}

// sendStatus completes a call with a gRPC status. mu is held.
func (c *conn) sendStatus(st *stream, s *status.Status) {
	block := okTrailers
	if s.Code() != codes.OK || len(st.trailer) > 0 || !st.headersSent {
		var fields []hpack.HeaderField
		if !st.headersSent {
			fields = append(firstFields(st), metadataFields(st.header)...)
		}
		fields = append(append(fields, statusFields(s)...), metadataFields(st.trailer)...)
		block = encodeBlock(fields...)
	}
	st.headersSent = true
	st.trailers = block
	if len(st.waiting) == 0 {
		c.finish(st)
	}
}

// sendHeaders sends the response headers unless they have been sent. mu is held.
func (c *conn) sendHeaders(st *stream) {
	if st.headersSent {
		return
	}
	st.headersSent = true
	block := okHeaders
	if len(st.header) > 0 || st.req.encoding != "" {
		block = encodeBlock(append(firstFields(st), metadataFields(st.header)...)...)
	}
	c.headers(st, block, false)
}

// firstFields returns the header fields that start every gRPC response. A client that compresses
// its messages also gets the list of supported encodings (see gRPC's compression.md).
func firstFields(st *stream) []hpack.HeaderField {
	fields := []hpack.HeaderField{okStatus, {Name: "content-type", Value: "application/grpc"}}
	if st.req.encoding != "" {
		fields = append(fields, hpack.HeaderField{Name: "grpc-accept-encoding", Value: gzip.Name})
	}
	return fields
}

// Appender is a message with its own encoder, which is faster than the protobuf library.
type Appender interface {
	// AppendTo appends the protobuf encoding of the message to b.
	AppendTo(b []byte) []byte
}

// appendMessage appends a length-prefixed message to b, which must be empty.
func appendMessage(b []byte, m any) ([]byte, error) {
	if a, ok := m.(Appender); ok {
		b = a.AppendTo(append(b, 0, 0, 0, 0, 0))
		if err := checkMessageSize(len(b) - messagePrefix); err != nil {
			return nil, err
		}
		binary.BigEndian.PutUint32(b[1:], uint32(len(b)-messagePrefix))
		return b, nil
	}
	p, ok := m.(proto.Message)
	if !ok {
		return nil, status.Errorf(codes.Internal,
			"grpc: error while marshaling: %T is not a protobuf message", m)
	}
	size := proto.Size(p)
	if err := checkMessageSize(size); err != nil {
		return nil, err
	}
	b = wire.Grow(b, messagePrefix+size)[:messagePrefix]
	clear(b)
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b, p)
	if err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: error while marshaling: %v", err)
	}
	binary.BigEndian.PutUint32(b[1:], uint32(len(b)-messagePrefix))
	return b, nil
}

// maxMessageBytes is the largest message that the server sends, as in etcd. No client accepts a
// larger one, and at 4 GiB the length prefix would overflow.
const maxMessageBytes = math.MaxInt32

func checkMessageSize(n int) error {
	if n <= maxMessageBytes {
		return nil
	}
	return status.Errorf(codes.ResourceExhausted,
		"grpc: trying to send message larger than max (%d vs. %d)", n, maxMessageBytes)
}

// send queues a length-prefixed message, preceded by the headers if necessary. It retains b only if
// mayKeep is set. mu is held.
func (c *conn) send(st *stream, b []byte, mayKeep bool) {
	c.sendHeaders(st)
	c.queue(st, b, mayKeep)
	c.s.cfg.Count(0, len(b)-messagePrefix)
}

// decode decodes a length-prefixed message into m.
func (st *stream) decode(b []byte, m any) error {
	allocated := 0
	allocate := func(n int) error {
		err := st.allocate(n)
		if err == nil {
			allocated += n
		}
		return err
	}
	defer func() {
		if st.method.stream != nil && allocated > 0 { // a unary call holds the memory until it ends
			st.free(allocated)
		}
	}()
	payload := b[messagePrefix:]
	st.c.s.cfg.Count(len(payload), 0)
	switch b[0] {
	case 0:
	case 1:
		if st.req.encoding == "" {
			return status.Error(codes.Internal,
				"grpc: compressed flag set with identity or empty encoding")
		}
		var err error
		if payload, err = st.decompress(payload, allocate); err != nil {
			return err
		}
	default:
		return status.Errorf(codes.Internal, "grpc: received unexpected payload format %d", b[0])
	}
	p, ok := m.(proto.Message)
	if !ok {
		return status.Errorf(codes.Internal,
			"grpc: failed to unmarshal: %T is not a protobuf message", m)
	}
	size, ok := st.method.decodedBytes(payload)
	if !ok {
		return st.c.s.cfg.ErrTooComplex
	}
	if size += len(payload); size > uncountedBytes { // the decoder copies keys and values
		if err := allocate(size); err != nil {
			return err
		}
	}
	if err := proto.Unmarshal(payload, p); err != nil {
		return status.Errorf(codes.Internal, "grpc: error unmarshalling request: %v", err)
	}
	return nil
}

// decompress calls allocate before its buffer grows.
func (st *stream) decompress(b []byte, allocate func(int) error) ([]byte, error) {
	r, err := encoding.GetCompressor(st.req.encoding).Decompress(bytes.NewReader(b))
	if err != nil {
		return nil, status.Errorf(codes.Internal,
			"grpc: failed to decompress the received message: %v", err)
	}
	limit := st.c.s.cfg.MaxRequestBytes
	var out []byte
	for err == nil && len(out) <= limit {
		if len(out) == cap(out) {
			capacity := min(max(2*cap(out), 2*len(b), bytes.MinRead), limit+1)
			if err := allocate(capacity - cap(out)); err != nil {
				return nil, err
			}
			out = append(make([]byte, 0, capacity), out...)
		}
		var n int
		n, err = r.Read(out[len(out):cap(out)])
		out = out[:len(out)+n]
	}
	if err != nil && err != io.EOF { //nolint:errorlint // Read returns io.EOF itself
		return nil, status.Errorf(codes.Internal,
			"grpc: failed to decompress the received message: %v", err)
	}
	if len(out) > limit {
		return nil, status.Errorf(codes.ResourceExhausted,
			"grpc: message after decompression larger than max %d", limit)
	}
	return out, nil
}

// transportStream adapts a stream to grpc.ServerTransportStream, which grpc.SetHeader and similar
// functions use.
type transportStream stream

func (t *transportStream) Method() string { return t.method.full }

func (t *transportStream) SetHeader(md metadata.MD) error {
	return (*serverStream)(t).SetHeader(md)
}

func (t *transportStream) SendHeader(md metadata.MD) error {
	return (*serverStream)(t).SendHeader(md)
}

func (t *transportStream) SetTrailer(md metadata.MD) error {
	(*serverStream)(t).SetTrailer(md)
	return nil
}

// serverStream adapts a stream to grpc.ServerStream.
type serverStream stream

var errHeadersSent = errors.New("the headers have already been sent")

func (s *serverStream) SetHeader(md metadata.MD) error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.headersSent {
		return errHeadersSent
	}
	s.header = metadata.Join(s.header, md)
	return nil
}

func (s *serverStream) SendHeader(md metadata.MD) error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.headersSent {
		return errHeadersSent
	}
	if s.closed {
		return s.closedError()
	}
	s.header = metadata.Join(s.header, md)
	s.c.sendHeaders((*stream)(s))
	s.c.flush()
	return nil
}

func (s *serverStream) SetTrailer(md metadata.MD) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.trailer = metadata.Join(s.trailer, md)
}

func (s *serverStream) Context() context.Context { return s.ctx }

// closedError returns the error for sending or receiving on a closed or canceled stream.
func (s *serverStream) closedError() error {
	if err := s.ctx.Err(); err != nil {
		return status.FromContextError(err).Err()
	}
	return status.Error(codes.Canceled, "the stream is closed")
}

// SendMsg sends a message. It blocks while the client does not read.
func (s *serverStream) SendMsg(m any) error {
	home := streamBuffers.get()
	b, err := appendMessage(*home, m)
	if err != nil {
		return err
	}
	defer streamBuffers.put(home, b)
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.mustWait() && !s.bulk {
		held := cap(b) + (blockedCopies-1)*len(b)
		c.addRetained((*stream)(s), held)
		defer c.addRetained((*stream)(s), -held)
	}
	if err := s.awaitWritable(); err != nil {
		return err
	}
	c.send((*stream)(s), b, false)
	if s.bulk {
		c.flush()
	} else {
		c.flushSoon()
	}
	return nil
}

// SendInBulk declares that the stream of ctx sends large messages without a pause. SendMsg then
// writes each one itself, because a handler that ran ahead of runFlush would have its output copied
// to a backlog first. The handler must hold a budget.Stream for the message that it is sending.
// SendInBulk does nothing unless ctx belongs to a call of a Server.
func SendInBulk(ctx context.Context) {
	if st, ok := grpc.ServerTransportStreamFromContext(ctx).(*transportStream); ok {
		st.bulk = true
	}
}

// awaitWritable blocks while the client does not read. It fails if the call has ended. mu is held,
// and released while waiting.
func (s *serverStream) awaitWritable() error {
	c := s.c
	if s.mustWait() {
		wake := context.AfterFunc(s.ctx, func() {
			c.mu.Lock()
			c.writable.Broadcast()
			c.mu.Unlock()
		})
		defer wake()
		for s.mustWait() {
			c.writable.Wait()
		}
	}
	if s.closed || s.ctx.Err() != nil {
		return s.closedError()
	}
	return nil
}

// mustWait reports whether SendMsg must wait for the client to read. mu is held.
func (s *serverStream) mustWait() bool {
	return !s.closed && s.ctx.Err() == nil && s.c.isFull((*stream)(s))
}

// isFull reports whether the send buffer of the stream or of the connection is full. mu is held.
func (c *conn) isFull(st *stream) bool {
	return len(st.waiting) > streamBufferBytes || len(c.out) > connBufferBytes
}

// RecvMsg receives the next message. It returns io.EOF after the client has half-closed the stream.
func (s *serverStream) RecvMsg(m any) error {
	b, err := s.next()
	if err != nil {
		return err
	}
	return (*stream)(s).decode(b, m)
}

func (s *serverStream) next() ([]byte, error) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(s.inbox) == 0 && !s.halfClosed && !s.closed {
		wake := context.AfterFunc(s.ctx, func() {
			c.mu.Lock()
			s.arrived.Broadcast()
			c.mu.Unlock()
		})
		defer wake()
		for len(s.inbox) == 0 && !s.halfClosed && !s.closed && s.ctx.Err() == nil {
			s.arrived.Wait()
		}
	}
	switch {
	case s.closed || s.ctx.Err() != nil:
		return nil, s.closedError()
	case len(s.inbox) > 0:
		b := s.inbox[0]
		s.inbox[0] = nil
		s.inbox = s.inbox[1:]
		c.consume((*stream)(s), len(b))
		c.flush()
		return b, nil
	case len(s.part) > 0:
		return nil, status.Error(codes.Internal,
			fmt.Sprintf("the stream ended in the middle of a message: %v", io.ErrUnexpectedEOF))
	}
	return nil, io.EOF
}
