package etcdhttp

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"
)

// tokenWatch responds to each message with the caller's token, and signals when a stream has ended.
type tokenWatch struct {
	pb.UnimplementedWatchServer
	ended chan struct{}
}

func (w tokenWatch) Watch(s pb.Watch_WatchServer) error {
	defer func() { w.ended <- struct{}{} }()
	token := strings.Join(metadata.ValueFromIncomingContext(s.Context(), "authorization"), ",")
	for id := int64(1); ; id++ {
		r, err := s.Recv()
		if err != nil {
			return nil
		}
		if r.GetProgressRequest() != nil { // block until the stream is canceled
			<-s.Context().Done()
			return s.Context().Err()
		}
		if err := s.Send(&pb.WatchResponse{
			WatchId: id, Created: true, CancelReason: token,
		}); err != nil {
			return err
		}
	}
}

func serveWebsocket(t *testing.T, cors ...string) (address string, watch tokenWatch) {
	t.Helper()
	l := bufconn.Listen(1 << 16)
	g := grpc.NewServer()
	watch = tokenWatch{ended: make(chan struct{}, 16)}
	pb.RegisterWatchServer(g, watch)
	go func() { _ = g.Serve(l) }()
	conn, err := Dial(l)
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewServer(withFailover(handlerOf(t, Config{
		Member: &fakeMember{}, Gateway: conn, MaxRequestBytes: 1 << 20,
		Settings: Settings{CORS: cors},
	})))
	t.Cleanup(func() { conn.Close(); g.Stop(); s.Close() })
	return strings.TrimPrefix(s.URL, "http://"), watch
}

func dialWebsocket(
	t *testing.T, address, origin string, headers http.Header, protocols ...string,
) (*websocket.Conn, error) {
	t.Helper()
	cfg, err := websocket.NewConfig("ws://"+address+"/v3/watch", origin)
	if err != nil {
		t.Fatal(err)
	}
	cfg.Protocol, cfg.Header = protocols, headers
	conn, err := cfg.DialContext(t.Context())
	if err == nil {
		t.Cleanup(func() { conn.Close() })
	}
	return conn, err
}

const create = `{"create_request":{"key":"YQ=="}}`

// TestWebsocket sends requests while receiving responses, and passes the token in each way that
// browsers support.
func TestWebsocket(t *testing.T) {
	address, watch := serveWebsocket(t)
	for _, c := range []struct {
		headers   http.Header
		protocols []string
		want      string
	}{
		{nil, nil, ""},
		{http.Header{"User-Agent": {"Patroni/4"}}, nil, ""}, // withFailover wraps its response
		{http.Header{"Authorization": {"plain"}}, nil, `,"cancel_reason":"plain"`},
		{nil, []string{"Bearer", "secret"}, `,"cancel_reason":"Bearer secret"`},
		{
			http.Header{"Cookie": {"token=fromcookie"}}, []string{"Bearer", "secret"},
			`,"cancel_reason":"Bearer fromcookie"`,
		},
	} {
		conn, err := dialWebsocket(t, address, "http://localhost", c.headers, c.protocols...)
		if err != nil {
			t.Fatalf("%v: %v", c, err)
		}
		for _, id := range []string{`"watch_id":"1",`, `"watch_id":"2",`} {
			var got string
			if err := websocket.Message.Send(conn, create); err != nil {
				t.Fatal(err)
			}
			if err := websocket.Message.Receive(conn, &got); err != nil {
				t.Fatal(err)
			}
			if want := `{"result":{` + id + `"created":true` + c.want +
				`}}`; strings.ReplaceAll(got, " ", "") != strings.ReplaceAll(want, " ", "") {
				t.Errorf("%v: %s, want %s", c, got, want)
			}
		}
		// Split one message across two frames, and put two messages in one frame.
		for _, piece := range []string{create[:7], create[7:] + create} {
			if err := websocket.Message.Send(conn, []byte(piece)); err != nil {
				t.Fatal(err)
			}
		}
		var got string
		for range 2 {
			if err := websocket.Message.Receive(conn, &got); err != nil {
				t.Fatal(err)
			}
		}
		conn.Close()
		<-watch.ended // the stream ends with the WebSocket
	}
}

// TestWebsocketEndsWithItsClient checks that a disconnect also cancels a blocked stream.
func TestWebsocketEndsWithItsClient(t *testing.T) {
	address, watch := serveWebsocket(t)
	conn, err := dialWebsocket(t, address, "http://localhost", nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := websocket.Message.Send(conn, `{"progress_request":{}}`); err != nil {
		t.Fatal(err)
	}
	conn.Close()
	<-watch.ended
}

// TestWebsocketIsClosed checks that an invalid request closes the WebSocket.
func TestWebsocketIsClosed(t *testing.T) {
	address, _ := serveWebsocket(t)
	conn, err := dialWebsocket(t, address, "http://localhost", nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := websocket.Message.Send(conn, "no JSON"); err != nil {
		t.Fatal(err)
	}
	all, err := io.ReadAll(conn)
	if err != nil || len(all) > 0 {
		t.Errorf("%s, %v", all, err)
	}
}

// TestWebsocketOrigins checks that --cors restricts the allowed origins.
func TestWebsocketOrigins(t *testing.T) {
	address, _ := serveWebsocket(t, "http://localhost")
	if _, err := dialWebsocket(t, address, "http://localhost", nil); err != nil {
		t.Error(err)
	}
	if _, err := dialWebsocket(t, address, "http://other.example", nil); err == nil {
		t.Error("a page from another origin was allowed")
	}
}

// TestWebsocketHandshake checks the responses to incomplete or invalid upgrade requests.
func TestWebsocketHandshake(t *testing.T) {
	address, _ := serveWebsocket(t)
	for _, c := range []struct {
		headers []string
		status  int
	}{
		{[]string{"Connection", "Upgrade", "Upgrade", "websocket"}, http.StatusBadRequest},
		{
			[]string{
				"Connection", "Upgrade", "Upgrade", "websocket", "Sec-WebSocket-Version", "8",
				"Sec-WebSocket-Key", "x",
			}, http.StatusBadRequest,
		},
		{[]string{"Connection", "keep-alive", "Upgrade", "websocket"}, http.StatusNotImplemented},
		{[]string{"Connection", "Upgrade", "Upgrade", "h2c"}, http.StatusNotImplemented},
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
			"http://"+address+"/v3/watch", nil)
		if err != nil {
			t.Fatal(err)
		}
		for i := 0; i < len(c.headers); i += 2 {
			req.Header.Set(c.headers[i], c.headers[i+1])
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Errorf("%q: %v", c.headers, err)
			continue
		}
		resp.Body.Close()
		if resp.StatusCode != c.status {
			t.Errorf("%q: %s, want %d", c.headers, resp.Status, c.status)
		}
	}
	// If the connection cannot be hijacked, the request is served as ordinary HTTP.
	h := gatewayOf(t, 1<<20)
	r := httptest.NewRequest(http.MethodGet, "/v3/watch", nil).WithContext(context.Background())
	r.Header.Set("Connection", "Upgrade")
	r.Header.Set("Upgrade", "websocket")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	if w.Code != http.StatusNotImplemented {
		t.Errorf("without a connection: %d", w.Code)
	}
}
