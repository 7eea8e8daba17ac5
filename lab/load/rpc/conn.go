// Package rpc is a minimal asynchronous gRPC client for generating load.
//
// The load generator shares its CPUs with the servers, and grpc-go spends more CPU on a request
// than Kvorum does. This client has one goroutine per connection, none per request, and does not
// decode responses. It supports calls with one request message, and no retries.
package rpc

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"math"
	"net"
	"runtime"
	"sync"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	// defaultWindow and maxFrameBytes are HTTP/2's initial settings (RFC 9113, section 6.5.2).
	defaultWindow, maxFrameBytes = 65535, 16384
	headerTableBytes             = 4096
	// receiveWindow is large enough that the server never waits for this client.
	receiveWindow = 1 << 30
	bufferBytes   = 32 << 10
)

// Done receives the result of a call: the size of the response in bytes, or an error. It may start
// further calls, and must not block.
type Done func(responseBytes int, err error)

// Conn is a connection to one server. Its methods are safe for concurrent use.
type Conn struct {
	// Token, if set before the first call, authenticates all calls.
	Token string

	conn            net.Conn
	address, scheme string
	framer          *http2.Framer
	stopped         chan struct{} // closed when runReader has returned

	mu      sync.Mutex // guards the fields below and the framer's write side
	out     *bufio.Writer
	headers bytes.Buffer
	encoder *hpack.Encoder
	calls   map[uint32]*call // open streams
	// unsent holds the calls that wait for a stream or for flow control, oldest first. The caller
	// limits their number.
	unsent []*call
	nextID uint32
	// window is the connection's send window, and streamWindow that of a new stream.
	window, streamWindow, maxStreams int
	unacknowledged                   int // bytes received since the last window update
	// reading is set while runReader handles frames. It flushes afterward, so that the requests
	// that follow a batch of responses share one write.
	reading bool
	err     error
}

type call struct {
	method string
	body   []byte // the part that has not been sent
	onData func() // may be nil
	done   Done
	id     uint32 // 0 until the stream is open
	// used is the part of the stream's initial send window that is used up.
	used, received int
}

// DialFunc opens a TCP connection to an address.
type DialFunc func(ctx context.Context, address string) (net.Conn, error)

// From returns a DialFunc with a source address, which may be nil.
func From(source net.Addr) DialFunc {
	return func(ctx context.Context, address string) (net.Conn, error) {
		return (&net.Dialer{LocalAddr: source}).DialContext(ctx, "tcp", address)
	}
}

// Dial connects to address, with TLS unless config is nil.
func Dial(ctx context.Context, dial DialFunc, address string, config *tls.Config) (*Conn, error) {
	c := &Conn{
		address: address, scheme: "http", stopped: make(chan struct{}), calls: map[uint32]*call{},
		nextID: 1, window: defaultWindow, streamWindow: defaultWindow, maxStreams: math.MaxInt32,
	}
	var err error
	if c.conn, err = dial(ctx, address); err == nil && config != nil {
		config = config.Clone()
		config.NextProtos = []string{http2.NextProtoTLS}
		config.ServerName, _, _ = net.SplitHostPort(address)
		secure := tls.Client(c.conn, config)
		c.conn, c.scheme = secure, "https"
		if err = secure.HandshakeContext(ctx); err != nil {
			_ = secure.Close()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("failed to connect to %s: %w", address, err)
	}
	c.out, c.encoder = bufio.NewWriterSize(c.conn, bufferBytes), hpack.NewEncoder(&c.headers)
	c.framer = http2.NewFramer(c.out, bufio.NewReaderSize(flushingReader{c}, bufferBytes))
	c.framer.SetReuseFrames()
	c.framer.ReadMetaHeaders = hpack.NewDecoder(headerTableBytes, nil)
	// Write errors persist in c.out, so only Flush is checked, here and below.
	_, _ = c.out.WriteString(http2.ClientPreface)
	_ = c.framer.WriteSettings(http2.Setting{
		ID: http2.SettingInitialWindowSize, Val: receiveWindow,
	})
	_ = c.framer.WriteWindowUpdate(0, receiveWindow)
	go c.runReader()
	return c, nil
}

// Close closes the connection. Calls in flight fail before it returns.
func (c *Conn) Close() {
	_ = c.conn.Close() // The connection may have failed already.
	<-c.stopped
}

// Address returns the server's address.
func (c *Conn) Address() string { return c.address }

// Call is like Go, but waits for the result or until ctx is done.
func (c *Conn) Call(ctx context.Context, method string, message []byte) (int, error) {
	var size int
	result := make(chan error, 1)
	err := c.enqueue(method, message, nil, func(responseBytes int, err error) {
		size = responseBytes
		result <- err
	})
	if err != nil {
		return 0, err
	}
	// A batch of responses wakes many callers. The yield lets their next requests share a write.
	runtime.Gosched()
	c.flush()
	select {
	case err := <-result:
		return size, err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// Go starts a call of a method such as "/etcdserverpb.KV/Put". It copies the encoded message. If it
// returns nil, done is called exactly once, on the connection's goroutine.
func (c *Conn) Go(method string, message []byte, done Done) error {
	return c.Stream(method, message, nil, done)
}

// Stream is like Go, and calls onData whenever response data arrives. onData must not use c.
func (c *Conn) Stream(method string, message []byte, onData func(), done Done) error {
	defer c.flush()
	return c.enqueue(method, message, onData, done)
}

func (c *Conn) enqueue(method string, message []byte, onData func(), done Done) error {
	body := make([]byte, 1, 5+len(message)) // The first byte means "not compressed".
	body = append(binary.BigEndian.AppendUint32(body, uint32(len(message))), message...)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.unsent = append(c.unsent, &call{method: method, body: body, onData: onData, done: done})
	}
	return c.err
}

func (c *Conn) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.reading {
		_ = c.flushLocked() // runReader reports a broken connection.
	}
}

// flushLocked sends as much of the unsent calls as the server's limits allow.
func (c *Conn) flushLocked() error {
	for len(c.unsent) > 0 && c.sendLocked(c.unsent[0]) {
		c.unsent[0] = nil
		c.unsent = c.unsent[1:]
	}
	return c.out.Flush()
}

// sendLocked reports whether the whole request has been written.
func (c *Conn) sendLocked(r *call) bool {
	if r.id == 0 {
		if len(c.calls) >= c.maxStreams {
			return false
		}
		c.openLocked(r)
	}
	for len(r.body) > 0 {
		n := min(len(r.body), maxFrameBytes, c.window, c.streamWindow-r.used)
		if n <= 0 {
			return false
		}
		_ = c.framer.WriteData(r.id, n == len(r.body), r.body[:n])
		r.body, r.used, c.window = r.body[n:], r.used+n, c.window-n
	}
	return true
}

func (c *Conn) openLocked(r *call) {
	r.id, c.nextID = c.nextID, c.nextID+2
	c.calls[r.id] = r
	c.headers.Reset()
	for _, h := range [...][2]string{
		{":method", "POST"}, {":scheme", c.scheme}, {":path", r.method}, {":authority", c.address},
		{"content-type", "application/grpc"}, {"te", "trailers"},
	} {
		_ = c.encoder.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]})
	}
	if c.Token != "" {
		_ = c.encoder.WriteField(hpack.HeaderField{Name: "token", Value: c.Token})
	}
	_ = c.framer.WriteHeaders(http2.HeadersFrameParam{
		StreamID: r.id, BlockFragment: c.headers.Bytes(), EndHeaders: true,
	})
}

// flushingReader sends pending output before it waits for input.
type flushingReader struct{ *Conn }

func (c flushingReader) Read(p []byte) (int, error) {
	c.mu.Lock()
	c.reading = false
	err := c.flushLocked()
	c.mu.Unlock()
	if err != nil {
		return 0, err
	}
	return c.conn.Read(p)
}

func (c *Conn) runReader() {
	defer close(c.stopped)
	for {
		frame, err := c.framer.ReadFrame()
		if away, ok := frame.(*http2.GoAwayFrame); ok {
			err = fmt.Errorf("the server sent GOAWAY: %v %q", away.ErrCode, away.DebugData())
		}
		if err != nil {
			c.fail(fmt.Errorf("connection to %s: %w", c.address, err))
			return
		}
		if r, err := c.handle(frame); r != nil {
			r.done(r.received, err)
		}
	}
}

// handle processes a frame. If the frame ends a call, handle returns the call and its error.
func (c *Conn) handle(frame http2.Frame) (ended *call, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reading = true
	r := c.calls[frame.Header().StreamID]
	switch f := frame.(type) {
	case *http2.DataFrame:
		if r != nil {
			if r.received += len(f.Data()); r.onData != nil {
				r.onData()
			}
		}
		if c.unacknowledged += int(f.Length); c.unacknowledged > receiveWindow/2 {
			_ = c.framer.WriteWindowUpdate(0, uint32(c.unacknowledged))
			c.unacknowledged = 0
		}
	case *http2.MetaHeadersFrame:
		if f.StreamEnded() {
			ended, err = r, status(f)
		}
	case *http2.RSTStreamFrame:
		ended, err = r, fmt.Errorf("the server reset the stream: %v", f.ErrCode)
	case *http2.WindowUpdateFrame:
		if f.StreamID == 0 {
			c.window += int(f.Increment)
		} else if r != nil {
			r.used -= int(f.Increment)
		}
	case *http2.SettingsFrame:
		c.applyLocked(f)
	case *http2.PingFrame:
		if !f.IsAck() {
			_ = c.framer.WritePing(true, f.Data)
		}
	}
	if ended != nil {
		ended.body = nil
		delete(c.calls, ended.id)
	}
	return ended, err
}

func (c *Conn) applyLocked(f *http2.SettingsFrame) {
	if f.IsAck() {
		return
	}
	if v, ok := f.Value(http2.SettingInitialWindowSize); ok {
		c.streamWindow = int(v)
	}
	if v, ok := f.Value(http2.SettingMaxConcurrentStreams); ok {
		c.maxStreams = int(min(v, math.MaxInt32))
	}
	if v, ok := f.Value(http2.SettingHeaderTableSize); ok {
		c.encoder.SetMaxDynamicTableSize(v)
	}
	_ = c.framer.WriteSettingsAck()
}

// status returns the error in a call's trailers. A missing status is an error too.
func status(trailers *http2.MetaHeadersFrame) error {
	var code, message string
	for _, h := range trailers.Fields {
		switch h.Name {
		case "grpc-status":
			code = h.Value
		case "grpc-message":
			message = h.Value
		}
	}
	if code == "0" {
		return nil
	}
	return fmt.Errorf("gRPC status %q: %s", code, message)
}

// fail ends all calls with err.
func (c *Conn) fail(err error) {
	_ = c.conn.Close() // unblocks a writer that holds mu
	c.mu.Lock()
	var failed []*call
	for _, r := range c.calls {
		failed = append(failed, r)
	}
	for _, r := range c.unsent {
		if r.id == 0 {
			failed = append(failed, r)
		}
	}
	c.err, c.calls, c.unsent = err, nil, nil
	c.mu.Unlock()
	for _, r := range failed {
		r.done(0, err)
	}
}
