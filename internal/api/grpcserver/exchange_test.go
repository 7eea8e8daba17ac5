package grpcserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/test/bufconn"
)

// pages returns an HTTP handler that exercises the usual handler behaviors.
func pages() *http.ServeMux {
	mux := http.NewServeMux()
	text := func(path, text string) {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, text)
		})
	}
	text("/short", "<html>short")
	text("/empty", "")
	text("/long", strings.Repeat("0123456789", 100_000))
	mux.HandleFunc("/echo", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Length", fmt.Sprint(r.ContentLength))
		w.Header().Set("Content-Type", r.Header.Get("Content-Type"))
		_, _ = io.Copy(w, r.Body)
	})
	mux.HandleFunc("/about", func(w http.ResponseWriter, r *http.Request) {
		_, local := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
		fmt.Fprintf(w, "%s %s %s %s %q %q %q %v %v %v", r.Method, r.RequestURI, r.Proto, r.URL,
			r.Header["Cookie"],
			r.Header["X-Two"], r.Host, r.ContentLength, r.TLS == nil, local)
	})
	mux.HandleFunc("/limited", func(w http.ResponseWriter, r *http.Request) {
		_, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 10))
		var large *http.MaxBytesError
		if errors.As(err, &large) {
			http.Error(w, "too large", http.StatusRequestEntityTooLarge)
		}
	})
	mux.HandleFunc("/unread", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusTeapot)
	})
	mux.HandleFunc("/nothing", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNoContent)
		if _, err := w.Write([]byte("x")); !errors.Is(err, http.ErrBodyNotAllowed) {
			panic(err)
		}
	})
	mux.HandleFunc("/given", func(w http.ResponseWriter, _ *http.Request) {
		w.Header()["Content-Type"] = nil
		w.Header().Set("Content-Length", "3")
		w.Header().Set("Connection", "keep-alive")
		w.Header().Set("X-Bad", "a\nb")
		w.Header().Add("X-Many", "1")
		w.Header().Add("X-Many", "2")
		_, _ = io.WriteString(w, "abc")
	})
	mux.HandleFunc("/trailers", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Trailer", "X-Sum, Content-Length")
		_, _ = io.Copy(w, r.Body)
		w.Header().Set("X-Sum", fmt.Sprint("sum of ", r.Trailer))
		w.Header().Set(http.TrailerPrefix+"X-More", "more")
	})
	mux.HandleFunc("/early", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Link", "</style.css>")
		w.WriteHeader(http.StatusEarlyHints)
		w.Header().Del("Link")
		_, _ = io.WriteString(w, "late")
	})
	mux.HandleFunc("/panic", func(http.ResponseWriter, *http.Request) {
		panic(http.ErrAbortHandler)
	})
	mux.HandleFunc("/flushed", func(w http.ResponseWriter, _ *http.Request) {
		_ = http.NewResponseController(w).Flush()
		_, _ = io.WriteString(w, "flushed")
	})
	return mux
}

// startHTTPServers starts this package's server and, for comparison, net/http's. It returns their
// addresses.
func startHTTPServers(t *testing.T, handler http.Handler, cfg Config) (ours, theirs string) {
	t.Helper()
	s := NewServer(cfg)
	s.RegisterService(&echoDesc, echoServer{})
	s.HandleHTTP(handler)
	h := &http.Server{Handler: handler, Protocols: onlyHTTP2(), ReadHeaderTimeout: time.Minute}
	var addresses []string
	for _, serve := range []func(net.Listener) error{s.Serve, h.Serve} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		go func() { _ = serve(listener) }()
		addresses = append(addresses, listener.Addr().String())
	}
	t.Cleanup(func() { s.Stop(); _ = h.Close() })
	return addresses[0], addresses[1]
}

func onlyHTTP2() *http.Protocols {
	p := new(http.Protocols)
	p.SetUnencryptedHTTP2(true)
	return p
}

func newHTTPClient(t *testing.T) *http.Client {
	transport := &http.Transport{Protocols: onlyHTTP2(), ExpectContinueTimeout: time.Minute}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: time.Minute}
}

// TestPlainHTTP checks that this server and net/http's return the same responses.
func TestPlainHTTP(t *testing.T) {
	ours, theirs := startHTTPServers(t, pages(), Config{})
	client := newHTTPClient(t)
	long := strings.Repeat("body ", 500_000)
	type request struct{ method, path, body string }
	all := []request{
		{"GET", "/about?a=b&c=%2F", ""}, {"POST", "/about", "x"}, {"OPTIONS", "/about", ""},
		{"GET", "/none", ""}, {"GET", "//two", ""},
		{"POST", "/echo", "short"}, {"PUT", "/echo", long}, {"POST", "/limited", "short"},
		{"POST", "/limited", long},
		{"POST", "/unread", long}, {"POST", "/trailers", "summed"}, {"GET", "/panic", ""},
	}
	for _, method := range []string{"GET", "HEAD"} {
		for _, path := range []string{
			"/short", "/empty", "/long", "/nothing", "/given", "/early", "/flushed",
		} {
			all = append(all, request{method, path, ""})
		}
	}
	ask := func(address string, q request) (answer string) {
		hints := 0
		ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{
			Got1xxResponse: func(code int, h textproto.MIMEHeader) error {
				hints += code + len(h.Get("Link"))
				return nil
			},
		})
		var body io.Reader
		if q.body != "" {
			body = strings.NewReader(q.body)
		}
		r, err := http.NewRequestWithContext(ctx, q.method, "http://"+address+q.path, body)
		if err != nil {
			t.Fatal(err)
		}
		r.Host = "a.host"
		r.Header["Cookie"] = []string{"a=b", "c=d"}
		r.Header["X-Two"] = []string{"1", "2"}
		if q.path == "/trailers" {
			r.ContentLength = -1
			r.Trailer = http.Header{"X-Of-Client": {"value"}}
		}
		resp, err := client.Do(r)
		if err != nil {
			return "error"
		}
		defer resp.Body.Close()
		got, err := io.ReadAll(resp.Body)
		if resp.Header.Get("Date") == "" {
			t.Errorf("%v: no date", q)
		}
		resp.Header.Del("Date")
		return fmt.Sprint(resp.Status, resp.Header, resp.ContentLength, resp.Trailer, hints, err,
			len(got), " ", string(got[:min(len(got), 300)]))
	}
	for _, q := range all {
		got, want := ask(ours, q), ask(theirs, q)
		if got != want {
			t.Errorf("%s %s\n got %s\nwant %s", q.method, q.path, got, want)
		}
	}
}

// TestCallsAndRequestsShareAConnection alternates gRPC calls and HTTP requests on one connection.
func TestCallsAndRequestsShareAConnection(t *testing.T) {
	ours, _ := startHTTPServers(t, pages(), Config{})
	for _, first := range []string{"application/grpc", "text/plain"} {
		// Bypass the transport's pool. It hands a new HTTP/2 connection to the first request before
		// adding it to the pool, so a quick second request can dial another one.
		transport := &http.Transport{Protocols: onlyHTTP2()}
		conn, err := transport.NewClientConn(t.Context(), "http", ours)
		if err != nil {
			t.Fatal(err)
		}
		client := &http.Client{Transport: conn, Timeout: time.Minute}
		contentType := first
		for range 6 {
			body, path := message(t, "hello"), "/test.Echo/Unary"
			if contentType == "text/plain" {
				path = "/echo"
			}
			resp, err := client.Post("http://"+ours+path, contentType, bytes.NewReader(body))
			if err != nil {
				t.Fatal(err)
			}
			got, err := io.ReadAll(resp.Body)
			_ = resp.Body.Close()
			if !bytes.Equal(got, body) || err != nil ||
				resp.Header.Get("Content-Type") != contentType {
				t.Errorf("%s: %q, %v, %v", path, got, resp.Header, err)
			}
			if contentType == "text/plain" {
				contentType = "application/grpc"
			} else {
				contentType = "text/plain"
			}
		}
		if err := conn.Err(); err != nil {
			t.Errorf("the connection was closed: %v", err)
		}
		_ = conn.Close()
	}
}

// TestHandlersSeeCancellation checks that canceling a request cancels the handler's context and
// unblocks its reads and writes, and that deadlines unblock them too.
func TestHandlersSeeCancellation(t *testing.T) {
	ended := make(chan error, 1)
	mux := http.NewServeMux()
	mux.HandleFunc("/context", func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
		ended <- r.Context().Err()
	})
	mux.HandleFunc("/read", func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		_, err := io.ReadAll(r.Body)
		ended <- err
	})
	mux.HandleFunc("/write", func(w http.ResponseWriter, _ *http.Request) {
		var err error
		for err == nil {
			_, err = w.Write(make([]byte, 1<<20))
		}
		ended <- err
	})
	mux.HandleFunc("/late/read", func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		_ = control.SetReadDeadline(time.Now().Add(time.Hour))
		_ = control.SetReadDeadline(time.Now().Add(time.Millisecond))
		_, err := io.ReadAll(r.Body)
		ended <- err
	})
	mux.HandleFunc("/late/write", func(w http.ResponseWriter, _ *http.Request) {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(time.Millisecond))
		var err error
		for err == nil {
			_, err = w.Write(make([]byte, 1<<20))
		}
		ended <- err
	})
	ours, _ := startHTTPServers(t, mux, Config{})
	for path, want := range map[string]error{
		"/context": context.Canceled, "/read": errGone, "/write": errGone,
		"/late/read": os.ErrDeadlineExceeded, "/late/write": os.ErrDeadlineExceeded,
	} {
		body, hold := io.Pipe()
		resp, err := newHTTPClient(t).Post("http://"+ours+path, "text/plain", body)
		if err == nil && !strings.HasPrefix(path, "/late") {
			_ = resp.Body.Close() // cancels the request
		}
		if got := <-ended; !errors.Is(got, want) {
			t.Errorf("%s: %v, want %v", path, got, want)
		}
		_ = hold.Close()
		if err == nil {
			_ = resp.Body.Close()
		}
	}
}

// TestBodiesAreBounded checks that a body that the handler does not read is held back by flow
// control, without blocking calls on the same connection.
func TestBodiesAreBounded(t *testing.T) {
	const window = 64 << 10
	release := make(chan struct{})
	read := make(chan int64, 1)
	ours, _ := startHTTPServers(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-release
		n, _ := io.Copy(io.Discard, r.Body)
		read <- n
	}), Config{StreamWindowBytes: window, ConnWindowBytes: 4 * window})
	client := newHTTPClient(t)
	sent := &countingReader{left: 1 << 20}
	resp, err := client.Post("http://"+ours, "text/plain", sent)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	call, err := client.Post("http://"+ours+"/test.Echo/Unary", "application/grpc",
		bytes.NewReader(message(t, strings.Repeat("x", window))))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(call.Body); err != nil || len(got) < window {
		t.Errorf("a concurrent call: %d bytes, %v", len(got), err)
	}
	_ = call.Body.Close()
	close(release)
	if n := <-read; n != 1<<20 {
		t.Errorf("the handler read %d bytes", n)
	}
}

// countingReader returns a given number of bytes.
type countingReader struct{ left int }

func (r *countingReader) Read(b []byte) (int, error) {
	if r.left == 0 {
		return 0, io.EOF
	}
	n := min(len(b), r.left)
	r.left -= n
	return n, nil
}

// TestPlainHTTPDrains checks that a graceful stop cancels long-running HTTP requests.
func TestPlainHTTPDrains(t *testing.T) {
	s := NewServer(Config{HTTPDrain: time.Millisecond})
	s.HandleHTTP(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "begun")
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
		_, _ = io.WriteString(w, " ended")
	}))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = s.Serve(listener) }()
	resp, err := newHTTPClient(t).Get("http://" + listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	s.GracefulStop()
	if got, err := io.ReadAll(resp.Body); string(got) != "begun ended" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
}

// TestIdleHTTPConnectionsAreClosed checks that HTTPIdle closes an HTTP-only connection, but not one
// that has carried a gRPC call.
func TestIdleHTTPConnectionsAreClosed(t *testing.T) {
	for _, calls := range []bool{false, true} {
		c := dialHTTP(t, Config{HTTPIdle: time.Millisecond})
		if calls {
			c.must(c.headers(1, "/test.Echo/Unary", false))
			c.must(c.fr.WriteData(1, true, message(t, "x")))
			c.status(1)
		}
		c.must(c.get(3, "/short"))
		if calls {
			c.httpStatus(3)
			c.must(c.fr.WritePing(false, [8]byte{1}))
			c.sync(5)
			continue
		}
		if code := c.goAway(); code != http2.ErrCodeNo {
			t.Errorf("GOAWAY with %v", code)
		}
	}
}

// TestOversizedHeaders checks that a non-gRPC request gets an HTTP error.
func TestOversizedHeaders(t *testing.T) {
	c := dialHTTP(t, Config{MaxHeaderBytes: 1 << 10})
	c.must(c.get(1, "/short", hpack.HeaderField{Name: "x", Value: strings.Repeat("y", 1<<10)}))
	if status := c.httpStatus(1); status != "431" {
		t.Errorf("status %s", status)
	}
	c.must(c.get(3, "/short"))
	if status := c.httpStatus(3); status != "200" {
		t.Errorf("the next request: status %s", status)
	}
}

// TestEarlyResponse checks that a client may finish sending a body after the response, up to the
// stream's window, on at most maxLingering streams.
func TestEarlyResponse(t *testing.T) {
	c := dialHTTP(t, Config{StreamWindowBytes: 4 * maxFrameBytes})
	post := func(id uint32) {
		var b bytes.Buffer
		e := hpack.NewEncoder(&b)
		for _, f := range []hpack.HeaderField{
			{Name: ":method", Value: "POST"}, {Name: ":scheme", Value: "http"},
			{Name: ":path", Value: "/unread"},
		} {
			c.must(e.WriteField(f))
		}
		c.must(c.fr.WriteHeaders(http2.HeadersFrameParam{
			StreamID: id, BlockFragment: b.Bytes(), EndHeaders: true,
		}))
		if status := c.httpStatus(id); status != "418" {
			t.Fatalf("status %s", status)
		}
	}
	// reset returns the ID of the next stream that is reset.
	reset := func() uint32 {
		for {
			f, err := c.fr.ReadFrame()
			c.must(err)
			if r, ok := f.(*http2.RSTStreamFrame); ok {
				if r.ErrCode != http2.ErrCodeNo {
					t.Errorf("stream %d: %v", r.StreamID, r.ErrCode)
				}
				return r.StreamID
			}
		}
	}
	post(1)
	c.must(c.fr.WriteData(1, false, make([]byte, maxFrameBytes)))
	c.must(c.fr.WriteData(1, true, make([]byte, maxFrameBytes)))
	post(3)
	for range 4 {
		c.must(c.fr.WriteData(3, false, make([]byte, maxFrameBytes)))
	}
	if id := reset(); id != 3 {
		t.Errorf("stream %d was reset, want the one that kept sending", id)
	}
	for id := uint32(5); id <= 5+2*maxLingering; id += 2 {
		post(id)
	}
	if id := reset(); id != 5 {
		t.Errorf("stream %d was reset, want the first", id)
	}
}

// TestIncompleteHeaders checks that an incomplete header block closes the connection.
func TestIncompleteHeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := bufconn.Listen(64 << 10)
		c := dialListener(t, Config{HandshakeTimeout: time.Second}, pages(), l, l.Dial)
		c.must(c.get(1, "/short"))
		c.httpStatus(1)
		began := time.Now()
		c.must(c.fr.WriteHeaders(http2.HeadersFrameParam{StreamID: 3, BlockFragment: []byte{0x82}}))
		for {
			if _, err := c.fr.ReadFrame(); err != nil {
				break
			}
		}
		if took := time.Since(began); took != time.Second {
			t.Errorf("the connection was closed after %v", took)
		}
	})
}

// dialHTTP connects to a server that serves pages.
func dialHTTP(t *testing.T, cfg Config) *rawClient {
	t.Helper()
	return dialServer(t, cfg, pages())
}

func (c *rawClient) get(id uint32, path string, more ...hpack.HeaderField) error {
	var b bytes.Buffer
	e := hpack.NewEncoder(&b)
	for _, f := range append([]hpack.HeaderField{
		{Name: ":method", Value: "GET"}, {Name: ":scheme", Value: "http"},
		{Name: ":path", Value: path},
	}, more...) {
		c.must(e.WriteField(f))
	}
	return c.fr.WriteHeaders(http2.HeadersFrameParam{
		StreamID: id, BlockFragment: b.Bytes(), EndHeaders: true, EndStream: true,
	})
}

// httpStatus reads until stream id has ended and returns its HTTP status.
func (c *rawClient) httpStatus(id uint32) (status string) {
	c.t.Helper()
	c.fr.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	for {
		f, err := c.fr.ReadFrame()
		c.must(err)
		if h, ok := f.(*http2.MetaHeadersFrame); ok && h.StreamID == id {
			status = h.PseudoValue("status")
		}
		if f.Header().StreamID == id && f.Header().Flags.Has(http2.FlagDataEndStream) {
			return status
		}
	}
}
