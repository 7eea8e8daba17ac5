package grpcserver

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// rawClient sends raw HTTP/2 frames to a server.
type rawClient struct {
	t  *testing.T
	s  *Server
	nc net.Conn
	fr *http2.Framer
}

// dialRaw starts a server, connects to it, and sends the preface and settings.
func dialRaw(t *testing.T, cfg Config) *rawClient {
	t.Helper()
	return dialServer(t, cfg, nil)
}

// dialServer is like dialRaw, for a server with an HTTP handler.
func dialServer(t *testing.T, cfg Config, handler http.Handler) *rawClient {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return dialListener(t, cfg, handler, listener, func() (net.Conn, error) {
		return net.Dial("tcp", listener.Addr().String())
	})
}

// dialRawInMemory is like dialRaw, for tests in a synctest bubble.
func dialRawInMemory(t *testing.T, cfg Config) *rawClient {
	t.Helper()
	l := bufconn.Listen(64 << 10)
	return dialListener(t, cfg, nil, l, l.Dial)
}

// dialListener is like dialServer, for any listener and the function that connects to it.
func dialListener(
	t *testing.T, cfg Config, handler http.Handler, listener net.Listener,
	dial func() (net.Conn, error),
) *rawClient {
	t.Helper()
	s := NewServer(cfg)
	s.RegisterService(&echoDesc, echoServer{})
	s.HandleHTTP(handler)
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(listener) }()
	nc, err := dial()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = nc.Close()
		s.Stop()
		if err := <-ended; err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			t.Error(err)
		}
	})
	c := &rawClient{t: t, s: s, nc: nc, fr: http2.NewFramer(nc, nc)}
	c.fr.AllowIllegalWrites = true
	if _, err := io.WriteString(nc, http2.ClientPreface); err != nil {
		t.Fatal(err)
	}
	c.must(c.fr.WriteSettings())
	return c
}

func (c *rawClient) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// headers sends the headers of a gRPC call, followed by the extra fields.
func (c *rawClient) headers(id uint32, path string, end bool, more ...hpack.HeaderField) error {
	var b bytes.Buffer
	e := hpack.NewEncoder(&b)
	for _, f := range append([]hpack.HeaderField{
		{Name: ":method", Value: "POST"}, {Name: ":scheme", Value: "http"},
		{Name: ":path", Value: path},
		{Name: "content-type", Value: "application/grpc"},
	}, more...) {
		c.must(e.WriteField(f))
	}
	first := b.Next(maxFrameBytes)
	err := c.fr.WriteHeaders(http2.HeadersFrameParam{
		StreamID: id, BlockFragment: first, EndHeaders: b.Len() == 0, EndStream: end,
	})
	for b.Len() > 0 && err == nil {
		next := b.Next(maxFrameBytes)
		err = c.fr.WriteContinuation(id, b.Len() == 0, next)
	}
	return err
}

// goAway reads until a GOAWAY frame and returns its code.
func (c *rawClient) goAway() http2.ErrCode {
	for {
		f, err := c.fr.ReadFrame()
		if err != nil {
			c.t.Fatalf("the connection closed without a GOAWAY: %v", err)
		}
		if g, ok := f.(*http2.GoAwayFrame); ok {
			return g.ErrCode
		}
	}
}

// status reads until call id has ended and returns its grpc-status and message.
func (c *rawClient) status(id uint32) string {
	c.fr.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	for {
		f, err := c.fr.ReadFrame()
		c.must(err)
		switch f := f.(type) {
		case *http2.MetaHeadersFrame:
			if f.StreamID == id && f.StreamEnded() {
				var b strings.Builder
				for _, h := range f.RegularFields() {
					if strings.HasPrefix(h.Name, "grpc-") && h.Value != "" {
						b.WriteString(h.Value + " ")
					}
				}
				return b.String()
			}
		case *http2.RSTStreamFrame:
			if f.StreamID == id {
				return f.ErrCode.String()
			}
		}
	}
}

// TestRapidReset checks that a client is disconnected if it opens calls only to reset them
// (CVE-2023-44487), or to make the server reset them (CVE-2025-8671).
func TestRapidReset(t *testing.T) {
	for name, reset := range map[string]func(fr *http2.Framer, id uint32) error{
		"by the client": func(fr *http2.Framer, id uint32) error {
			return fr.WriteRSTStream(id, http2.ErrCodeCancel)
		},
		"by the server": func(fr *http2.Framer, id uint32) error {
			return fr.WriteWindowUpdate(id, 0)
		},
	} {
		c := dialRaw(t, Config{})
		go func() {
			for id := uint32(1); c.headers(id, "/test.Echo/Unary", false) == nil &&
				reset(c.fr, id) == nil; id += 2 {
				if id > 20*resetBurst {
					// The server may still be reading earlier frames. If it reaches EOF without
					// sending a GOAWAY, goAway fails.
					_ = c.nc.(*net.TCPConn).CloseWrite()
					return
				}
			}
		}()
		if code := c.goAway(); code != http2.ErrCodeEnhanceYourCalm {
			t.Errorf("%s: GOAWAY with %v", name, code)
		}
	}
}

// TestResetCountDecays checks that occasional resets, resets after the response, and resets on a
// shared connection do not close the connection.
func TestResetCountDecays(t *testing.T) {
	reset := func(c *conn, answered bool) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		st, err := c.open(c.lastID + 2)
		if err != nil {
			return err
		}
		st.headersSent = answered
		return c.onReset(&http2.RSTStreamFrame{FrameHeader: http2.FrameHeader{StreamID: c.lastID}})
	}
	for name, test := range map[string]struct {
		pause            time.Duration
		shared, answered bool
		want             error
	}{
		"occasionally": {pause: resetDecay},
		"quickly": {
			pause: resetDecay / 100, want: http2.ConnectionError(http2.ErrCodeEnhanceYourCalm),
		},
		"shared":   {shared: true},
		"answered": {answered: true},
	} {
		ours, theirs := net.Pipe()
		s := NewServer(Config{Shared: func(net.Conn) bool { return test.shared }})
		c := newConn(s, theirs)
		c.lastID = 1
		var err error
		for range 3 * resetBurst {
			c.lastRead = c.lastRead.Add(test.pause)
			err = errors.Join(err, reset(c, test.answered))
		}
		if !errors.Is(err, test.want) {
			t.Errorf("%s: %v, want %v", name, err, test.want)
		}
		_, _ = ours.Close(), theirs.Close()
	}
}

// TestPingFlood checks that a client that pings continuously is disconnected.
func TestPingFlood(t *testing.T) {
	c := dialRaw(t, Config{})
	go func() {
		for c.fr.WritePing(false, [8]byte{}) == nil {
		}
	}()
	if code := c.goAway(); code != http2.ErrCodeEnhanceYourCalm {
		t.Errorf("GOAWAY with %v", code)
	}
}

// TestGracefulCloseDeliversAllFrames checks that a client that keeps sending while the connection
// closes still reads all frames, followed by EOF and not a TCP reset.
func TestGracefulCloseDeliversAllFrames(t *testing.T) {
	for name, last := range map[string]struct {
		write func(*http2.Framer) error
		want  http2.ErrCode // the GOAWAY code; 0 if none is expected
	}{
		"client GOAWAY": {
			write: func(fr *http2.Framer) error { return fr.WriteGoAway(0, http2.ErrCodeNo, nil) },
		},
		"protocol error": {
			write: func(fr *http2.Framer) error { return fr.WriteData(1, true, nil) },
			want:  http2.ErrCodeProtocol,
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := dialRaw(t, Config{})
			var rest bytes.Buffer // more than the server reads at once
			fr := http2.NewFramer(&rest, nil)
			fr.AllowIllegalWrites = true
			c.must(last.write(fr))
			for rest.Len() < 4*maxReadBufferBytes {
				c.must(fr.WritePing(false, [8]byte{}))
			}
			if _, err := c.nc.Write(rest.Bytes()); err != nil {
				t.Fatal(err)
			}
			var got http2.ErrCode
			for {
				f, err := c.fr.ReadFrame()
				if errors.Is(err, io.EOF) {
					break
				}
				c.must(err)
				if g, ok := f.(*http2.GoAwayFrame); ok {
					got = g.ErrCode
				}
			}
			if got != last.want {
				t.Errorf("GOAWAY with %v, want %v", got, last.want)
			}
		})
	}
}

// TestSettingsFlood checks that the acknowledgments buffered for a client that does not read are
// bounded.
func TestSettingsFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dialRawInMemory(t, Config{})
		c.must(c.nc.SetWriteDeadline(time.Now().Add(time.Minute)))
		written, flood := 0, http2.NewFramer(bufio.NewWriter(c.nc), nil)
		for ; written < 100<<20; written += 9 {
			if flood.WriteSettings() != nil {
				return
			}
		}
		t.Errorf("the server accepted %d bytes of settings", written)
	})
}

// TestTooManySettings checks that a frame with more than maxSettings closes the connection.
func TestTooManySettings(t *testing.T) {
	var settings []http2.Setting
	for id := range http2.SettingID(maxSettings + 1) {
		settings = append(settings, http2.Setting{ID: 100 + id})
	}
	c := dialRaw(t, Config{})
	c.must(c.fr.WriteSettings(settings...))
	if code := c.goAway(); code != http2.ErrCodeEnhanceYourCalm {
		t.Errorf("GOAWAY with %v", code)
	}
}

// message returns a length-prefixed message for the echo service.
func message(t *testing.T, text string) []byte {
	b, err := appendMessage(nil, wrapperspb.Bytes([]byte(text)))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestTooLargeToSend checks that a message above maxMessageBytes is rejected before memory is
// allocated for it.
func TestTooLargeToSend(t *testing.T) {
	const pieces = 32
	chunk := structpb.NewStringValue(strings.Repeat("x", maxMessageBytes/pieces+1))
	all := &structpb.ListValue{Values: slices.Repeat([]*structpb.Value{chunk}, pieces)}
	if b, err := appendMessage(nil, all); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("%d bytes, %v", len(b), err)
	}
}

// TestUnreadResponses checks that other calls proceed while a large response is blocked, unless the
// client has stalled.
func TestUnreadResponses(t *testing.T) {
	for _, test := range []struct {
		stall time.Duration
		want  string
	}{{time.Hour, "0 "}, {
		time.Nanosecond, "8 too many unread responses on this connection: read them before " +
			"sending more requests ",
	}} {
		c := dialRaw(t, Config{MaxQueuedBytes: 1 << 20, StallTimeout: test.stall})
		c.must(c.headers(1, "/test.Echo/Unary", false))
		c.must(c.fr.WriteData(1, true, message(t, "large")))
		for got := 0; got < http2DefaultWindow; { // use up the windows, so that the rest is blocked
			f, err := c.fr.ReadFrame()
			c.must(err)
			if d, ok := f.(*http2.DataFrame); ok {
				got += len(d.Data())
			}
		}
		c.must(c.headers(3, "/test.Echo/Unary", false))
		c.must(c.fr.WriteData(3, true, message(t, "small")))
		c.must(c.fr.WriteWindowUpdate(0, 4<<20))
		if got := c.status(3); got != test.want {
			t.Errorf("after %v: %q, want %q", test.stall, got, test.want)
		}
	}
}

// TestStalledClientIsDisconnected checks that a client that requests many large responses and reads
// none is disconnected, even if it sent all requests before the first response.
func TestStalledClientIsDisconnected(t *testing.T) {
	c := dialRaw(t, Config{MaxQueuedBytes: 1 << 20, StallTimeout: time.Nanosecond})
	for id := uint32(1); id < 40; id += 2 {
		c.must(c.headers(id, "/test.Echo/Unary", false))
	}
	for id := uint32(1); id < 40; id += 2 {
		if c.fr.WriteData(id, true, message(t, "large")) != nil {
			return
		}
	}
	for {
		if _, err := c.fr.ReadFrame(); err != nil {
			return // the loop would block forever if the connection stayed open
		}
	}
}

// TestIdleCallsExpire checks that an incomplete request and an idle inline stream fail at their
// deadline.
func TestIdleCallsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBatches()
		ours, theirs := net.Pipe()
		s := NewServer(Config{Inline: map[string]Inline{"/test.Echo/Stream": b.begin}})
		s.RegisterService(&echoDesc, echoServer{})
		s.HandleHTTP(pages())
		s.start(theirs)
		defer s.Stop()
		c := &rawClient{t: t, s: s, nc: ours, fr: http2.NewFramer(ours, ours)}
		greeted := make(chan struct{})
		go func() { // writes to a pipe block until they are read
			defer close(greeted)
			_, _ = io.WriteString(ours, http2.ClientPreface)
			_ = c.fr.WriteSettings()
		}()
		began := time.Now()
		for i, path := range []string{"/test.Echo/Unary", "/test.Echo/Stream"} {
			id := uint32(2*i + 1)
			go func() {
				<-greeted
				c.must(c.headers(id, path, false, hpack.HeaderField{
					Name: "grpc-timeout", Value: "20S",
				}))
			}()
			if got, after := c.status(id), time.Since(began); !strings.HasPrefix(got, "4 ") ||
				after < 20*time.Second || after > 42*time.Second {
				t.Errorf("%s: %q after %v", path, got, after)
			}
		}
		_ = ours.Close()
	})
}

// TestStopBeforeHandshake checks that a silent client does not delay a graceful stop.
func TestStopBeforeHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		defer ours.Close()
		s := NewServer(Config{})
		s.start(theirs)
		began := time.Now()
		if s.GracefulStop(); time.Since(began) > 0 {
			t.Errorf("it took %v", time.Since(began))
		}
	})
}

// timedConn records how many bytes are written under each deadline.
type timedConn struct {
	net.Conn
	written []int
}

func (c *timedConn) SetWriteDeadline(time.Time) error {
	c.written = append(c.written, 0)
	return nil
}

func (c *timedConn) Write(b []byte) (int, error) {
	c.written[len(c.written)-1] += len(b)
	return len(b), nil
}

// TestWriteTimeoutIsPerChunk checks that a large response gets a new deadline for each
// maxWriteBytes, so that WriteTimeout affects only clients that do not read.
func TestWriteTimeoutIsPerChunk(t *testing.T) {
	ours, theirs := net.Pipe()
	defer ours.Close()
	defer theirs.Close()
	nc := &timedConn{Conn: theirs}
	const whole = 4 * maxWriteBytes
	c := newConn(NewServer(Config{}), nc)
	c.out = make([]byte, whole)
	c.mu.Lock()
	c.flush()
	c.mu.Unlock()
	total := 0
	for _, n := range nc.written {
		if total += n; n > maxWriteBytes {
			t.Errorf("%d bytes were written under one deadline", n)
		}
	}
	if total != whole {
		t.Errorf("%d bytes were written, want %d", total, whole)
	}
}

// TestKeepalivePings checks that a client is pinged after PingIdle, and disconnected if it does not
// respond.
func TestKeepalivePings(t *testing.T) {
	for _, responds := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			ours, theirs := net.Pipe()
			s := NewServer(Config{})
			s.start(theirs)
			defer s.Stop()
			began, pings := time.Now(), 0
			ended := make(chan time.Duration, 1)
			go func() {
				fr := http2.NewFramer(ours, ours)
				for {
					f, err := fr.ReadFrame()
					if err != nil {
						ended <- time.Since(began)
						return
					}
					if p, ok := f.(*http2.PingFrame); ok && !p.IsAck() {
						if pings++; responds {
							_ = fr.WritePing(true, p.Data)
						}
					}
				}
			}()
			if _, err := io.WriteString(ours, http2.ClientPreface); err != nil {
				t.Fatal(err)
			}
			if err := http2.NewFramer(ours, nil).WriteSettings(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Hour)
			_ = ours.Close()
			after, want, wantPings := <-ended, DefaultPingIdle+DefaultPingTimeout, 1
			if responds {
				want, wantPings = 5*time.Hour, 2
			}
			if after != want || pings != wantPings {
				t.Errorf("responds=%v: closed after %v and %d pings, want %v and %d", responds,
					after,
					pings, want, wantPings)
			}
		})
	}
}

// TestStreamLimits checks the limits on header size, concurrent calls and message size.
func TestStreamLimits(t *testing.T) {
	c := dialRaw(t, Config{MaxStreams: 2, MaxHeaderBytes: 1000, MaxRequestBytes: 100})
	var many []hpack.HeaderField
	for range 20 {
		many = append(many, hpack.HeaderField{Name: "x", Value: strings.Repeat("y", 100)})
	}
	c.must(c.headers(1, "/test.Echo/Unary", false, many...))
	if got := c.status(1); got != "8 the header list is larger than 1000 bytes " {
		t.Errorf("large headers: %q", got)
	}
	c.must(c.headers(3, "/test.Echo/Stream", false))
	c.must(c.headers(5, "/test.Echo/Stream", false))
	c.must(c.headers(7, "/test.Echo/Stream", false))
	if got := c.status(7); got != http2.ErrCodeRefusedStream.String() {
		t.Errorf("a third call: %q", got)
	}
	c.must(c.fr.WriteData(3, false, []byte{0, 0, 0, 0, 101}))
	if got := c.status(3); !strings.HasPrefix(got,
		"8 grpc: received message larger than max (101 vs. 100)") {
		t.Errorf("a large message: %q", got)
	}
}

// TestRejectedCallIsCanceled checks that rejecting a running call cancels its handler's context,
// even if the handler neither reads nor writes.
func TestRejectedCallIsCanceled(t *testing.T) {
	ended := make(chan struct{})
	c := dialRaw(t, Config{MaxRequestBytes: 100, Stream: []grpc.StreamServerInterceptor{
		func(_ any, s grpc.ServerStream, _ *grpc.StreamServerInfo, _ grpc.StreamHandler) error {
			<-s.Context().Done()
			close(ended)
			return nil
		},
	}})
	c.must(c.headers(1, "/test.Echo/Stream", false))
	c.must(c.fr.WriteData(1, false, []byte{0, 0, 0, 0, 101}))
	if got := c.status(1); !strings.HasPrefix(got, "8 ") {
		t.Errorf("a large message: %q", got)
	}
	select {
	case <-ended:
	case <-time.After(10 * time.Second):
		t.Error("the handler was not canceled")
	}
}

// TestFlowControlIsEnforced checks that a stream is reset if the client exceeds its window.
func TestFlowControlIsEnforced(t *testing.T) {
	c := dialRaw(t, Config{StreamWindowBytes: 1000, ConnWindowBytes: http2DefaultWindow})
	c.must(c.headers(1, "/test.Echo/Unary", false))
	c.must(c.fr.WriteData(1, false, append([]byte{0, 0, 0, 0x10, 0}, make([]byte, 990)...)))
	c.must(c.fr.WriteData(1, false, make([]byte, 5000)))
	if got := c.status(1); got != http2.ErrCodeFlowControl.String() {
		t.Errorf("more than the stream's window: %q", got)
	}
}

// sync waits until the server has handled all frames sent so far. It returns the window that the
// server has returned meanwhile for the stream and for the connection.
func (c *rawClient) sync(id uint32) (onStream, onConn int) {
	c.must(c.fr.WritePing(false, [8]byte{'s'}))
	for {
		f, err := c.fr.ReadFrame()
		c.must(err)
		switch f := f.(type) {
		case *http2.PingFrame:
			return onStream, onConn
		case *http2.WindowUpdateFrame:
			switch f.StreamID {
			case id:
				onStream += int(f.Increment)
			case 0:
				onConn += int(f.Increment)
			}
		}
	}
}

// kept returns the memory that the server holds for messages that no handler has received.
func (c *rawClient) kept() (bytes int) {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	for conn := range c.s.conns {
		conn.mu.Lock()
		for _, st := range conn.streams {
			bytes += cap(st.part)
			for _, m := range st.inbox {
				bytes += len(m)
			}
		}
		conn.mu.Unlock()
	}
	return bytes
}

// TestUnconsumedMessagesExhaustTheWindow checks that a client that keeps sending without reading
// runs out of window, even if every frame ends in the middle of a message.
func TestUnconsumedMessagesExhaustTheWindow(t *testing.T) {
	const window = 64 << 10
	c := dialRaw(t, Config{StreamWindowBytes: window, PingMin: 1})
	c.must(c.fr.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0}))
	c.must(c.headers(1, "/test.Echo/Stream", false))
	message := append([]byte{0, 0, 0, 3, 232}, make([]byte, 1000)...)
	message[5], message[6], message[7] = 10, 0xe5, 7 // a field of 997 bytes
	frame := append(bytes.Repeat(message, 8)[1:], message[0])
	c.must(c.fr.WriteData(1, false, message[:1]))
	left := window - 1
	for sent := 0; left >= len(frame); sent += len(frame) {
		if sent > 20*window {
			t.Fatalf("the server accepted %d bytes and holds %d", sent, c.kept())
		}
		c.must(c.fr.WriteData(1, false, frame))
		more, _ := c.sync(1)
		left += more - len(frame)
	}
}

// TestAnnouncedMessages checks that announcing a large message allocates little memory until its
// data arrives, and that MaxUnreadBytes then applies.
func TestAnnouncedMessages(t *testing.T) {
	c := dialRaw(t, Config{MaxRequestBytes: 1 << 20, MaxUnreadBytes: 100 << 10})
	const calls = 100
	for i := range uint32(calls) {
		c.must(c.headers(2*i+1, "/test.Echo/Unary", false))
		c.must(c.fr.WriteData(2*i+1, false, []byte{0, 0, 15, 0, 0, 1}))
	}
	c.sync(1)
	if kept := c.kept(); kept > calls<<10 {
		t.Errorf("%d calls that sent 6 bytes each hold %d bytes", calls, kept)
	}
	// The unused capacity of a message's buffer counts too.
	for i := range uint32(2) {
		c.must(c.fr.WriteData(2*i+1, false, make([]byte, 8<<10)))
	}
	if got := c.status(3); !strings.HasPrefix(got, "8 ") || !strings.Contains(got, "102400 bytes") {
		t.Errorf("above MaxUnreadBytes: %q", got)
	}
}

// TestHeadersOfOpenCalls checks that the headers of incomplete calls count against MaxUnreadBytes.
func TestHeadersOfOpenCalls(t *testing.T) {
	c := dialRaw(t, Config{MaxUnreadBytes: 10_000})
	large := hpack.HeaderField{Name: "x-bin", Value: strings.Repeat("y", 1000)}
	for id := uint32(1); id < 40; id += 2 {
		c.must(c.headers(id, "/test.Echo/Unary", id == 39, large))
	}
	if got := c.status(39); !strings.HasPrefix(got, "8 ") {
		t.Errorf("the twentieth call: %q", got)
	}
}

// TestBadHeaders checks that malformed metadata fails the call, as in grpc-go.
func TestBadHeaders(t *testing.T) {
	c := dialRaw(t, Config{})
	c.must(c.headers(1, "/test.Echo/Unary", false, hpack.HeaderField{Name: "x-bin", Value: "!"}))
	if got := c.status(1); !strings.HasPrefix(got, "13 malformed binary metadata") {
		t.Errorf("%q", got)
	}
}

// TestBadMessages sends unary requests that are not exactly one valid message.
func TestBadMessages(t *testing.T) {
	whole := []byte{0, 0, 0, 0, 0}
	for name, body := range map[string][]byte{
		"nothing":      nil,
		"truncated":    {0, 0, 0, 0, 9, 1},
		"two":          append(bytes.Clone(whole), whole...),
		"not protobuf": {0, 0, 0, 0, 1, 0xff},
		"unknown flag": {7, 0, 0, 0, 0},
		"compressed":   {1, 0, 0, 0, 1, 0},
	} {
		c := dialRaw(t, Config{})
		c.must(c.headers(1, "/test.Echo/Unary", false))
		c.must(c.fr.WriteData(1, true, body))
		if got := c.status(1); !strings.HasPrefix(got, "13 ") {
			t.Errorf("%s: %q", name, got)
		}
	}
}

// TestCompressionIsNegotiated checks that an unknown encoding is rejected, and that every client
// that compresses gets the list of supported encodings.
func TestCompressionIsNegotiated(t *testing.T) {
	c := dialRaw(t, Config{})
	c.must(c.headers(1, "/test.Echo/Unary", true, hpack.HeaderField{
		Name: "grpc-encoding", Value: "br",
	}))
	if got := c.status(1); !strings.HasPrefix(got, "gzip 12 ") {
		t.Errorf("rejected with %q", got)
	}
	_, conn := serve(t, Config{})
	for _, opts := range [][]grpc.CallOption{nil, {grpc.UseCompressor(gzip.Name)}} {
		var header metadata.MD
		if _, err := call(t.Context(), conn, "in", append(opts,
			grpc.Header(&header))...); err != nil ||
			len(header["grpc-accept-encoding"]) != len(opts) {
			t.Errorf("with %d compressors: %v, %v", len(opts), header, err)
		}
	}
}

// FuzzConnection feeds a server arbitrary bytes after the client preface. The server may close the
// connection or continue, but must leak nothing.
func FuzzConnection(f *testing.F) {
	record := func(write func(*http2.Framer)) {
		var b bytes.Buffer
		write(http2.NewFramer(&b, nil))
		f.Add(b.Bytes())
	}
	var block bytes.Buffer
	e := hpack.NewEncoder(&block)
	for _, h := range []hpack.HeaderField{
		{Name: ":method", Value: "POST"}, {Name: ":scheme", Value: "http"},
		{Name: ":path", Value: "/test.Echo/Stream"},
		{Name: "content-type", Value: "application/grpc"}, {Name: "grpc-timeout", Value: "1m"},
		{Name: "grpc-encoding", Value: "gzip"},
	} {
		_ = e.WriteField(h)
	}
	record(func(fr *http2.Framer) {
		_ = fr.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1})
		_ = fr.WriteHeaders(http2.HeadersFrameParam{
			StreamID: 1, BlockFragment: block.Bytes(), EndHeaders: true,
		})
		_ = fr.WriteData(1, false, []byte{0, 0, 0, 0, 2, 10, 0})
		_ = fr.WriteWindowUpdate(1, 100)
		_ = fr.WriteData(1, true, []byte{0, 0, 0, 0, 0})
		_ = fr.WritePing(false, [8]byte{1})
	})
	record(func(fr *http2.Framer) {
		_ = fr.WriteSettings()
		_ = fr.WriteHeaders(http2.HeadersFrameParam{StreamID: 3, BlockFragment: block.Bytes()[:4]})
		_ = fr.WriteContinuation(3, true, block.Bytes()[4:])
		_ = fr.WriteDataPadded(3, false, []byte("x"), make([]byte, 20))
		_ = fr.WriteRSTStream(3, http2.ErrCodeCancel)
		_ = fr.WriteGoAway(0, http2.ErrCodeNo, nil)
	})
	record(func(fr *http2.Framer) {
		_ = fr.WriteSettings()
		_ = fr.WriteSettingsAck()
		_ = fr.WritePing(true, [8]byte{1})
		_ = fr.WritePriority(5, http2.PriorityParam{StreamDep: 3, Weight: 7})
		_ = fr.WriteRawFrame(0xbb, 0xff, 5, []byte("an unknown frame type"))
		_ = fr.WritePushPromise(http2.PushPromiseParam{
			StreamID: 5, PromiseID: 6, BlockFragment: block.Bytes(), EndHeaders: true,
		})
	})
	var plain bytes.Buffer
	e = hpack.NewEncoder(&plain)
	for _, h := range []hpack.HeaderField{
		{Name: ":method", Value: "POST"}, {Name: ":scheme", Value: "http"},
		{Name: ":path", Value: "/trailers"},
		{Name: "trailer", Value: "x"}, {Name: "expect", Value: "100-continue"},
		{Name: "content-length", Value: "4"},
	} {
		_ = e.WriteField(h)
	}
	record(func(fr *http2.Framer) { // a non-gRPC request next to a gRPC call
		_ = fr.WriteSettings(http2.Setting{ID: http2.SettingHeaderTableSize, Val: 0})
		_ = fr.WriteHeaders(http2.HeadersFrameParam{
			StreamID: 1, BlockFragment: plain.Bytes(), EndHeaders: true,
		})
		_ = fr.WriteHeaders(http2.HeadersFrameParam{
			StreamID: 3, BlockFragment: block.Bytes(), EndHeaders: true,
		})
		_ = fr.WriteData(1, false, []byte("body"))
		_ = fr.WriteHeaders(http2.HeadersFrameParam{
			StreamID: 1, BlockFragment: []byte{0, 1, 'x', 1, 'y'}, EndHeaders: true,
			EndStream: true,
		})
	})
	f.Fuzz(func(t *testing.T, in []byte) {
		b := newBatches()
		s := NewServer(Config{
			MaxRequestBytes: 1 << 10, MaxHeaderBytes: 1 << 10, MaxStreams: 10,
			Inline: map[string]Inline{"/test.Echo/Stream": b.begin},
		})
		s.RegisterService(&echoDesc, echoServer{})
		ours, theirs := net.Pipe()
		s.start(theirs)
		go func() { _, _ = io.Copy(io.Discard, ours) }()
		_, err := ours.Write(append([]byte(http2.ClientPreface), in...))
		if err == nil { // the server reads again once it has handled the frames in its buffer
			_, err = ours.Write([]byte{0})
		}
		if err != nil && !errors.Is(err, io.ErrClosedPipe) {
			t.Error(err)
		}
		_ = ours.Close()
		s.GracefulStop()
	})
}
