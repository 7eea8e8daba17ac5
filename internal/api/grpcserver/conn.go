package grpcserver

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/internal/api/portmux"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/netutil"
)

const (
	// A connection's read buffer starts at minReadBufferBytes, and doubles up to maxReadBufferBytes
	// whenever a read fills it.
	minReadBufferBytes = 4 << 10
	maxReadBufferBytes = 32 << 10
	// maxFrameBytes is the largest frame that the server accepts. It is HTTP/2's default.
	maxFrameBytes = 16 << 10
	// maxOutBytes limits the message data in the write buffer, however large the client's windows
	// are, because the next response has to wait behind all of it.
	maxOutBytes = maxWriteBytes
	// maxControlBytes limits the other frames in the write buffer, such as PING and SETTINGS
	// acknowledgments for a client that does not read.
	maxControlBytes = 5 << 20
	// These limits protect against HTTP/2 rapid reset attacks. The calls that a client resets
	// before their response may outnumber its completed calls by at most resetBurst. The count
	// decreases by one every resetDecay.
	resetBurst = 10_000
	resetDecay = time.Millisecond
	// maxPingStrikes is how many premature pings a client may send.
	maxPingStrikes = 2
)

// conn is one HTTP/2 connection.
type conn struct {
	s           *Server
	nc          net.Conn
	host        string // the client's address without its port
	openedAt    time.Time
	br          *bufio.Reader
	full        bool          // a read has filled br, so a larger buffer is likely to help
	fr          *http2.Framer // only runConn reads from it; its writes append to out under mu
	ctx         context.Context
	cancel      context.CancelCauseFunc
	headerCache headerCache
	parsed      *request // the request parsed from the current frame, if that is a HEADERS frame

	mu sync.Mutex
	writer
	usage
	holder
	gate         *Gate // may be nil
	inliner      inliner
	probe        probe
	streams      map[uint32]*stream
	active       uint32 // calls whose handler is running or has not started yet
	lastID       uint32 // highest stream ID that the client has used
	gotSettings  bool   // the client's initial SETTINGS frame has arrived
	sentSettings bool   // the server has sent its own, so a request may be on its way
	err          error  // why the connection was closed
	// closing is set during a graceful close: buffered frames are still written, and runConn then
	// waits for the client to close its side.
	closing  bool
	goneAway bool // a final GOAWAY was sent or received, so no new calls are accepted
	leaving  bool // drain has been called
	// goAwayID is the stream ID in the latest GOAWAY, or maxStreamID. It must never increase.
	goAwayID uint32
	sawGRPC  bool // the client has made a gRPC call
	sawHTTP  bool // the client has sent a non-gRPC request
	// lingering lists the requests that were answered before their body was complete, oldest first.
	lingering []*stream

	sendWindow     int64 // the connection's flow-control window
	initialWindow  int64 // the window of new streams, from the client's settings
	maxSendFrame   int
	tableUpdateDue bool  // the next header block must set the HPACK table size to 0
	tableUpdated   bool  // that update has been sent or scheduled
	recvWindow     int64 // bytes that the client may still send
	recvUnacked    int32 // bytes received but not yet returned in a WINDOW_UPDATE
	// unread counts the bytes of incomplete messages, of messages that no handler has received yet,
	// and of the headers of all calls.
	unread int

	handlers        budget.Slots // nil if there is no limit
	shared          bool         // the connection carries many clients; see Config.Shared
	resets          int
	resetsDecayedAt time.Time // time up to which resets has decayed
	freePings       bool      // the ping rate is not limited
	pingStrikes     int
	lastPing        time.Time
	sentSincePing   bool // DATA or HEADERS frames were sent since lastPing
	idle            *time.Timer
	// runs expireIdleCalls at expiryAt; nil before the first call with a deadline
	expiryTimer *time.Timer
	expiryAt    time.Time // zero if no check is scheduled
	lastRead    time.Time
	drainPing   bool // the PING between the two GOAWAY frames of a drain is outstanding
}

func newConn(s *Server, nc net.Conn) *conn {
	c := &conn{
		s: s, nc: nc, br: bufio.NewReaderSize(nc, minReadBufferBytes),
		host: hostOf(nc), openedAt: time.Now(), goAwayID: maxStreamID,
		streams: make(map[uint32]*stream), headerCache: make(headerCache),
		sendWindow: http2DefaultWindow, initialWindow: http2DefaultWindow,
		maxSendFrame: maxFrameBytes,
		recvWindow:   int64(s.cfg.ConnWindowBytes), lastRead: time.Now(),
	}
	c.writable.L = &c.mu
	p := &peer.Peer{Addr: nc.RemoteAddr(), LocalAddr: nc.LocalAddr()}
	if s.cfg.AuthInfo != nil {
		p.AuthInfo = s.cfg.AuthInfo(nc)
	}
	_, secure := p.AuthInfo.(credentials.TLSInfo)
	c.freePings = secure && s.handler != nil
	c.shared = s.cfg.Shared != nil && s.cfg.Shared(nc)
	if !c.shared {
		c.gate = s.cfg.Gate
	}
	if s.cfg.Handlers != nil {
		c.handlers = s.cfg.Handlers(nc.RemoteAddr())
	}
	c.ctx, c.cancel = context.WithCancelCause(peer.NewContext(portmux.WithDrain(s.ctx, nc), p))
	c.fr = http2.NewFramer(&c.writer, bufferedReader{c})
	c.fr.SetReuseFrames()
	c.fr.SetMaxReadFrameSize(maxFrameBytes)
	c.fr.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	c.fr.MaxHeaderListSize = s.cfg.maxHeaderBlockBytes()
	return c
}

// bufferedReader reads through the connection's current read buffer.
type bufferedReader struct{ c *conn }

func (b bufferedReader) Read(p []byte) (int, error) { return b.c.br.Read(p) }

// growBuffer doubles the read buffer if a read has filled it and it is now empty.
func (c *conn) growBuffer() {
	if c.full && c.br.Buffered() == 0 && c.br.Size() < maxReadBufferBytes {
		c.br, c.full = bufio.NewReaderSize(c.nc, 2*c.br.Size()), false
	}
}

const (
	// http2DefaultWindow is the initial flow-control window defined by HTTP/2.
	http2DefaultWindow = 1<<16 - 1
	// defaultTableBytes is the initial size of the HPACK dynamic table defined by HTTP/2.
	defaultTableBytes = 4096
)

// runConn serves the connection.
func (c *conn) runConn() {
	defer c.s.running.Done()
	defer c.s.removeConn(c)
	defer portmux.OnDrain(c.ctx, c.drain)()
	err := c.handshake()
	if err == nil {
		c.mu.Lock()
		c.idle = time.AfterFunc(c.s.cfg.PingIdle, c.onIdle)
		c.mu.Unlock()
		err = c.readAll()
	}
	c.end(err)
}

// handshake reads the client's preface and sends the server's settings.
func (c *conn) handshake() error {
	_ = c.nc.SetReadDeadline(time.Now().Add(c.s.cfg.HandshakeTimeout))
	preface := make([]byte, len(http2.ClientPreface))
	if _, err := io.ReadFull(c.br, preface); err != nil {
		return fmt.Errorf("failed to read HTTP/2 preface: %w", err)
	}
	if string(preface) != http2.ClientPreface {
		return http2.ConnectionError(http2.ErrCodeProtocol)
	}
	if err := c.delayHandshake(); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sentSettings = true
	_ = c.fr.WriteSettings(
		http2.Setting{ID: http2.SettingMaxConcurrentStreams, Val: c.s.cfg.MaxStreams},
		http2.Setting{ID: http2.SettingInitialWindowSize, Val: uint32(c.s.cfg.StreamWindowBytes)},
		http2.Setting{ID: http2.SettingMaxHeaderListSize, Val: c.s.cfg.MaxHeaderBytes},
	)
	if more := c.s.cfg.ConnWindowBytes - http2DefaultWindow; more > 0 {
		_ = c.fr.WriteWindowUpdate(0, uint32(more))
	}
	c.flush()
	return c.err
}

// readAll handles frames until an error occurs. It flushes the write buffer whenever no complete
// frame is left in the read buffer.
func (c *conn) readAll() error {
	for {
		err := c.handleStreamError(c.readFrame())
		if err == nil && !c.frameBuffered() {
			if len(c.out) > maxWriteBytes {
				c.flushSoon() // write in the background: the client may read slowly
			} else {
				c.flush()
			}
		}
		if err == nil {
			c.pushBack()
			err = c.err
		}
		if err == nil && len(c.out) > maxOutBytes+maxControlBytes {
			err = errors.New("the client keeps sending frames but does not read")
		}
		c.mu.Unlock()
		if err != nil {
			return err
		}
	}
}

// frameBuffered reports whether the read buffer holds a complete frame. If so, flushing can wait
// until that frame has been handled.
func (c *conn) frameBuffered() bool {
	if c.br.Buffered() < frameHeader {
		return false
	}
	h, err := c.br.Peek(frameHeader)
	return err == nil && c.br.Buffered() >= frameHeader+int(h[0])<<16+int(h[1])<<8+int(h[2])
}

// handleStreamError resets the stream if err affects only one stream, and returns any other error.
// mu is held.
func (c *conn) handleStreamError(err error) error {
	if err == nil {
		return nil
	}
	var se http2.StreamError
	if !errors.As(err, &se) {
		return err
	}
	if se.StreamID > c.lastID && se.StreamID%2 == 1 {
		c.lastID = se.StreamID
	}
	// A stream reset caused by the client's error counts toward the rapid reset limit, like a
	// RST_STREAM from the client.
	if st := c.streams[se.StreamID]; st != nil && !st.headersSent && c.resetsTooOften() {
		return http2.ConnectionError(http2.ErrCodeEnhanceYourCalm)
	}
	c.reset(se.StreamID, se.Code)
	return nil
}

// handle processes one frame. mu is held.
func (c *conn) handle(frame http2.Frame) error {
	if !c.gotSettings {
		if _, ok := frame.(*http2.SettingsFrame); !ok {
			return http2.ConnectionError(http2.ErrCodeProtocol)
		}
		c.gotSettings = true
		_ = c.nc.SetReadDeadline(time.Time{})
	}
	switch f := frame.(type) {
	case *http2.MetaHeadersFrame:
		return c.onHeaders(f)
	case *http2.DataFrame:
		return c.onData(f)
	case *http2.WindowUpdateFrame:
		return c.onWindowUpdate(f)
	case *http2.RSTStreamFrame:
		return c.onReset(f)
	case *http2.SettingsFrame:
		return c.onSettings(f)
	case *http2.PingFrame:
		return c.onPing(f)
	case *http2.PriorityFrame:
		if f.StreamDep == f.StreamID {
			return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeProtocol}
		}
		return nil
	case *http2.GoAwayFrame:
		c.endLingering(0)
		c.goneAway = true
		c.closeIfDone()
		return nil
	case *http2.PushPromiseFrame:
		return http2.ConnectionError(http2.ErrCodeProtocol)
	}
	return nil // HTTP/2 requires ignoring unknown frame types
}

// isIdle reports whether a stream has never been opened. mu is held.
func (c *conn) isIdle(id uint32) bool { return id%2 == 0 || id > c.lastID }

func (c *conn) onWindowUpdate(f *http2.WindowUpdateFrame) error {
	if f.StreamID == 0 {
		if c.sendWindow += int64(f.Increment); c.sendWindow > maxWindow {
			return http2.ConnectionError(http2.ErrCodeFlowControl)
		}
		c.pumpAll()
		return nil
	}
	st := c.streams[f.StreamID]
	if st == nil {
		if c.isIdle(f.StreamID) {
			return http2.ConnectionError(http2.ErrCodeProtocol)
		}
		return nil
	}
	if st.sendWindow += int64(f.Increment); st.sendWindow > maxWindow {
		return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeFlowControl}
	}
	c.pump(st)
	return nil
}

// maxWindow and maxStreamID are the largest window and stream ID that HTTP/2 allows.
const maxWindow, maxStreamID = 1<<31 - 1, 1<<31 - 1

func (c *conn) onReset(f *http2.RSTStreamFrame) error {
	st := c.streams[f.StreamID]
	if st == nil {
		if c.isIdle(f.StreamID) {
			return http2.ConnectionError(http2.ErrCodeProtocol)
		}
		return nil
	}
	if !st.headersSent && c.resetsTooOften() {
		return http2.ConnectionError(http2.ErrCodeEnhanceYourCalm)
	}
	c.drop(st, context.Canceled)
	return nil
}

// resetsTooOften counts a call that was reset before its response, which wastes work, and reports
// whether the limit is exceeded. Later resets are not counted: they are how a client closes streams
// that it no longer needs, and it may close thousands at once. mu is held.
func (c *conn) resetsTooOften() bool {
	if n := c.lastRead.Sub(c.resetsDecayedAt) / resetDecay; n > 0 {
		c.resets = max(0, c.resets-int(min(n, resetBurst)))
		c.resetsDecayedAt = c.lastRead
	}
	c.resets++
	return c.resets > resetBurst && !c.shared
}

func (c *conn) onSettings(f *http2.SettingsFrame) error {
	if f.IsAck() {
		return nil
	}
	if f.NumSettings() > maxSettings {
		return http2.ConnectionError(http2.ErrCodeEnhanceYourCalm)
	}
	window := c.initialWindow
	err := f.ForeachSetting(func(s http2.Setting) error {
		if err := s.Valid(); err != nil {
			return err
		}
		switch s.ID {
		case http2.SettingInitialWindowSize:
			// apply only the last value, because each change visits every stream
			window = int64(s.Val)
		case http2.SettingHeaderTableSize:
			// A client that lowers the table size expects a size update (RFC 7541, 4.2). The update
			// sets the size to 0, so one is enough.
			if s.Val < defaultTableBytes && !c.tableUpdated {
				c.tableUpdateDue, c.tableUpdated = true, true
			}
		case http2.SettingMaxConcurrentStreams:
			// From a client, this limits server push, so gRPC libraries omit it or send 0. HAProxy
			// sends the limit that it also gives its own clients.
			c.proxy = c.proxy || s.Val > 0
		case http2.SettingMaxFrameSize:
			c.maxSendFrame = int(min(s.Val, maxSendFrameBytes))
		}
		return nil
	})
	if err == nil && window != c.initialWindow {
		err = c.adjustWindows(window - c.initialWindow)
	}
	if err != nil {
		return err
	}
	_ = c.fr.WriteSettingsAck()
	c.pumpAll()
	return nil
}

// adjustWindows applies a change of the initial window size to all streams (RFC 9113, 6.9.2). mu is
// held.
func (c *conn) adjustWindows(delta int64) error {
	c.initialWindow += delta
	for _, st := range c.streams {
		if st.sendWindow += delta; st.sendWindow > maxWindow {
			return http2.ConnectionError(http2.ErrCodeFlowControl)
		}
		c.unmarkReady(st)
		c.markReady(st)
	}
	return nil
}

const (
	// maxSettings limits the settings in one frame. Only about ten are defined.
	maxSettings = 100
	// maxSendFrameBytes limits a DATA frame, so that one stream cannot starve the others.
	maxSendFrameBytes = 64 << 10
)

// onPing acknowledges a ping and enforces gRPC's keepalive policy (gRFC A8). The policy does not
// apply to TLS connections, because etcd serves those through net/http, which does not enforce it.
func (c *conn) onPing(f *http2.PingFrame) error {
	if f.IsAck() {
		if c.drainPing && f.Data == drainData {
			c.refuseCalls()
		}
		return nil
	}
	now := time.Now()
	if f.Data == probeData {
		c.onProbe(now)
	} else {
		_ = c.fr.WritePing(true, f.Data)
	}
	minInterval := c.s.cfg.PingMin
	if len(c.streams) == 0 {
		minInterval = pingMinIdle
	}
	if c.sentSincePing || c.freePings || now.Sub(c.lastPing) >= minInterval {
		c.pingStrikes = 0
	} else if c.pingStrikes++; c.pingStrikes > maxPingStrikes {
		c.writeGoAway(c.lastID, http2.ErrCodeEnhanceYourCalm, []byte("too_many_pings"))
		return fmt.Errorf("too many pings: %w", errGoAwaySent)
	}
	c.lastPing, c.sentSincePing = now, false
	return nil
}

// Ping payloads.
var (
	drainData = [8]byte{'d', 'r', 'a', 'i', 'n'}
	idleData  = [8]byte{'k', 'e', 'e', 'p'}
)

// pingMinIdle is the minimum interval between pings from a client with no open call.
const pingMinIdle = 2 * time.Hour

// errGoAwaySent closes a connection to which a GOAWAY with the reason has already been written.
var errGoAwaySent = errors.New("sent GOAWAY")

// onIdle pings a silent client, and closes the connection if the client does not respond.
func (c *conn) onIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return
	}
	quiet := time.Since(c.lastRead)
	switch {
	case c.checkHTTPIdle(quiet):
	case quiet < c.s.cfg.PingIdle:
		c.idle.Reset(c.s.cfg.PingIdle - quiet)
	case quiet < c.s.cfg.PingIdle+c.s.cfg.PingTimeout:
		_ = c.fr.WritePing(false, idleData)
		c.idle.Reset(c.s.cfg.PingTimeout)
		c.flushSoon()
	default:
		c.failLocked(errors.New("the client did not respond to a keepalive ping"))
	}
}

// scheduleExpiry arranges for expireIdleCalls to run at the deadline or slightly later. mu is held.
func (c *conn) scheduleExpiry(deadline time.Time) {
	if soonest := c.lastRead.Add(minExpiryInterval); deadline.Before(soonest) {
		deadline = soonest
	}
	switch {
	case !c.expiryAt.IsZero() && !deadline.Before(c.expiryAt):
		return
	case c.expiryTimer == nil:
		c.expiryTimer = time.AfterFunc(time.Until(deadline), c.expireIdleCalls)
	default:
		c.expiryTimer.Reset(time.Until(deadline))
	}
	c.expiryAt = deadline
}

// minExpiryInterval is the minimum time between two scans for expired calls.
const minExpiryInterval = time.Second

// expireIdleCalls fails the calls that are past their deadline and have no handler to notice it:
// incomplete requests, and inline streams between messages.
func (c *conn) expireIdleCalls() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return
	}
	now := time.Now()
	var next time.Time
	for _, st := range c.streams {
		switch {
		case st.deadline.IsZero() || st.trailers != nil:
		case st.isIdle() && !now.Before(st.deadline):
			c.sendStatus(st, status.FromContextError(context.DeadlineExceeded))
		case next.IsZero() || st.deadline.Before(next):
			// Also schedule another check for an expired call that is busy, because it may become
			// idle later.
			next = st.deadline
		}
	}
	if c.expiryAt = (time.Time{}); !next.IsZero() {
		c.expiryAt = now.Add(max(next.Sub(now), minExpiryInterval))
		c.expiryTimer.Reset(c.expiryAt.Sub(now))
	}
	c.flushSoon()
}

// drain lets in-flight calls finish and rejects new ones, using HTTP/2's two-step GOAWAY.
func (c *conn) drain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return
	}
	if !c.sentSettings { // the client is still connecting, and can connect elsewhere
		c.failLocked(errStopped)
		return
	}
	if c.leaving {
		return
	}
	c.leaving = true
	c.announceGoAway()
	if c.hasHeldCalls() {
		c.refuseHeld()
	}
	c.endLingering(0)
	for _, st := range c.streams {
		if st.method != nil && st.method.stream != nil && st.isIdle() {
			c.startStream(st) // only the handler can close the stream properly
		}
	}
	c.flushSoon()
	c.closeIfDone()
}

// Drain drains the connection of the call of ctx. The client receives the GOAWAY before the call's
// status. Drain does nothing unless ctx belongs to a call of a Server.
func Drain(ctx context.Context) {
	if st, ok := grpc.ServerTransportStreamFromContext(ctx).(*transportStream); ok {
		st.c.drain()
	}
}

// announceGoAway is the first step of drain. Its GOAWAY asks the client to make no more calls, but
// admits those that are already in transit. mu is held.
func (c *conn) announceGoAway() {
	if !c.isDraining() {
		c.writeGoAway(maxStreamID, http2.ErrCodeNo, nil)
		_ = c.fr.WritePing(false, drainData)
		c.drainPing = true
	}
}

// writeGoAway appends a GOAWAY frame. mu is held.
func (c *conn) writeGoAway(id uint32, code http2.ErrCode, debug []byte) {
	c.goAwayID = min(c.goAwayID, id)
	_ = c.fr.WriteGoAway(c.goAwayID, code, debug)
}

// refuseCalls is the second step of drain. Its GOAWAY names the last call that was accepted, so the
// client can safely retry the later ones on another connection. mu is held.
func (c *conn) refuseCalls() {
	c.writeGoAway(c.lastID, http2.ErrCodeNo, nil)
	c.drainPing, c.goneAway = false, true
	c.closeIfDone()
}

// isDraining reports whether the connection will close once its calls have finished. mu is held.
func (c *conn) isDraining() bool { return c.drainPing || c.goneAway }

// closeIfDone closes a connection that accepts no new calls and has none left. mu is held.
func (c *conn) closeIfDone() {
	if c.goneAway && len(c.streams) == 0 && c.err == nil {
		c.closeGracefully(errStopped)
	}
}

// fail closes the connection immediately.
func (c *conn) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failLocked(err)
}

func (c *conn) failLocked(err error) {
	c.stop(err)
	c.closing = false
	_ = c.nc.Close()
}

// closeGracefully starts closing a connection after a GOAWAY in either direction. mu is held.
func (c *conn) closeGracefully(err error) {
	if c.err != nil {
		return
	}
	c.closing = true
	c.stop(err)
	_ = c.nc.SetWriteDeadline(time.Now().Add(closeTimeout))
	_ = c.nc.SetReadDeadline(time.Now()) // stops runConn from reading frames
}

// stop cancels all calls. mu is held.
func (c *conn) stop(err error) {
	if c.err != nil {
		return
	}
	c.err = err
	c.cancel(err)
	for _, st := range c.streams {
		c.drop(st, err)
	}
	c.writable.Broadcast()
}

// end is the last step of runConn. It sends a GOAWAY with the reason, if still possible, and closes
// the connection.
func (c *conn) end(err error) {
	c.mu.Lock()
	if c.err == nil {
		var ce http2.ConnectionError
		switch {
		case errors.As(err, &ce):
			c.writeGoAway(c.lastID, http2.ErrCode(ce), nil)
			c.closeGracefully(err)
		case errors.Is(err, http2.ErrFrameTooLarge):
			c.writeGoAway(c.lastID, http2.ErrCodeFrameSize, nil)
			c.closeGracefully(err)
		case errors.Is(err, errGoAwaySent):
			c.closeGracefully(err)
		}
	}
	if c.closing {
		c.flushAndHalfClose()
	}
	c.failLocked(err)
	for _, t := range []*time.Timer{c.idle, c.expiryTimer, c.refuseTimer, c.probe.timer} {
		if t != nil {
			t.Stop()
		}
	}
	err = c.err
	c.mu.Unlock()
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) &&
		!errors.Is(err, errStopped) {
		c.s.cfg.Logger.Debug("gRPC connection closed with an error", "remote",
			c.nc.RemoteAddr().String(), "error", err)
	}
}

// flushAndHalfClose writes the remaining frames, closes the writing side, and reads until the
// client closes its side. Closing a socket with unread data makes the kernel send a TCP reset,
// which would discard the responses that the client has not read yet. mu is held, and released
// while waiting.
func (c *conn) flushAndHalfClose() {
	c.flush()
	for c.writing {
		c.writable.Wait()
	}
	if !c.closing {
		return
	}
	c.mu.Unlock()
	defer c.mu.Lock()
	if netutil.CloseWrite(c.nc) == nil &&
		c.nc.SetReadDeadline(time.Now().Add(closeTimeout)) == nil {
		_, _ = io.Copy(io.Discard, c.nc)
	}
}

// closeTimeout is how long a client may take during a graceful close to read each maxWriteBytes of
// the remaining data, and then to close its side.
const closeTimeout = time.Second
