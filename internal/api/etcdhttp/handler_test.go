package etcdhttp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/pprof"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

var _ Member = (*local.Member)(nil)

// fakeMember is a member with configurable health.
type fakeMember struct {
	leaderless, learner bool
	auth, joining       bool
	readErr             error // the error of linearizable reads
	alarms              []*pb.AlarmMember
}

func (m *fakeMember) ClusterFingerprint() local.Fingerprint {
	return local.Fingerprint{"aa", "bb"}
}

func (m *fakeMember) ID() group.MemberID     { return 7 }
func (m *fakeMember) AuthEnabled() bool      { return m.auth }
func (m *fakeMember) HasLeader() bool        { return !m.leaderless }
func (m *fakeMember) ClusterID() uint64      { return 0xabc }
func (m *fakeMember) ClusterVersion() string { return "3.7.0" }
func (m *fakeMember) StorageVersion() string { return "3.7.0" }
func (m *fakeMember) Healthy(_ context.Context, serializable bool) error {
	if serializable {
		return nil
	}
	return m.readErr
}
func (m *fakeMember) ActiveAlarms() []*pb.AlarmMember { return m.alarms }
func (m *fakeMember) IsLearner() bool                 { return m.learner }
func (m *fakeMember) Members() []store.Member {
	return []store.Member{{
		ID: 7, Name: "a", PeerURLs: []string{"http://a:1"}, ClientURLs: []string{"http://a:2"},
		IsLearner: m.learner || m.joining, AutoPromote: m.joining,
	}}
}

// countedChecks records the reported checks.
type countedChecks struct{ text strings.Builder }

func (c *countedChecks) Health(ok bool) { fmt.Fprintf(&c.text, "health %v;", ok) }
func (c *countedChecks) Check(kind, name string, ok bool) {
	fmt.Fprintf(&c.text, "%s %s %v;", kind, name, ok)
}

// do serves a request and returns its status, content type and body.
func do(h http.Handler, method, target, body string, headers ...string) string {
	r := httptest.NewRequest(method, target, strings.NewReader(body))
	for i := 0; i < len(headers); i += 2 {
		if headers[i] == "Host" {
			r.Host = headers[i+1]
		}
		r.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return fmt.Sprintf("%d %s %q", w.Code, w.Header().Get("Content-Type"), w.Body.String())
}

func handlerOf(t *testing.T, cfg Config) http.Handler {
	t.Helper()
	h, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func TestHealth(t *testing.T) {
	const text = "text/plain; charset=utf-8"
	nospace := []*pb.AlarmMember{{MemberID: 1, Alarm: pb.AlarmType_NOSPACE}}
	corrupt := []*pb.AlarmMember{{MemberID: 1, Alarm: pb.AlarmType_CORRUPT}}
	for _, c := range []struct {
		member fakeMember
		ask    string
		want   string
	}{
		{fakeMember{}, "/health", `200 ` + text + ` "{\"health\":\"true\",\"reason\":\"\"}"`},
		{
			fakeMember{leaderless: true}, "/health",
			`503 ` + text + ` "{\"health\":\"false\",\"reason\":\"RAFT NO LEADER\"}\n"`,
		},
		{
			fakeMember{leaderless: true, readErr: replica.ErrTimedOut}, "/health?serializable=true",
			`200 ` + text + ` "{\"health\":\"true\",\"reason\":\"\"}"`,
		},
		{
			fakeMember{readErr: replica.ErrTimedOut}, "/health",
			`503 ` + text +
				` "{\"health\":\"false\",\"reason\":\"RANGE ERROR:etcdserver: request timed out\"}\n"`,
		},
		{
			fakeMember{alarms: nospace}, "/health",
			`503 ` + text + ` "{\"health\":\"false\",\"reason\":\"ALARM NOSPACE\"}\n"`,
		},
		{
			fakeMember{alarms: nospace}, "/health?exclude=NOSPACE",
			`200 ` + text + ` "{\"health\":\"true\",\"reason\":\"\"}"`,
		},
		{
			fakeMember{alarms: corrupt}, "/health?exclude=NOSPACE",
			`503 ` + text + ` "{\"health\":\"false\",\"reason\":\"ALARM CORRUPT\"}\n"`,
		},

		{fakeMember{leaderless: true}, "/livez", `200 ` + text + ` "ok\n"`},
		{fakeMember{}, "/livez?verbose", `200 ` + text + ` "[+]serializable_read ok\nok\n"`},
		{fakeMember{}, "/readyz", `200 ` + text + ` "ok\n"`},
		{
			fakeMember{}, "/readyz?verbose=false",
			`200 ` + text +
				` "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n[+]non_learner ok\nok\n"`,
		},
		{
			fakeMember{}, "/readyz?verbose&exclude=linearizable_read&exclude=nothing",
			`200 ` + text +
				` "[+]data_corruption ok\n[+]serializable_read ok\n[+]non_learner ok\nok\n"`,
		},
		{
			fakeMember{readErr: replica.ErrTimedOut}, "/readyz",
			`503 ` + text +
				` "[+]data_corruption ok\n[+]serializable_read ok\n[-]linearizable_read failed: etcdserver: request timed out\n[+]non_learner ok\n\n"`,
		},
		{
			fakeMember{alarms: corrupt}, "/readyz/data_corruption",
			`503 ` + text + ` "[-]data_corruption failed: alarm activated: CORRUPT\n\n"`,
		},
		{fakeMember{alarms: nospace}, "/readyz/data_corruption", `200 ` + text + ` "ok\n"`},
		{
			fakeMember{learner: true}, "/readyz/non_learner",
			`503 ` + text + ` "[-]non_learner failed: not supported for learner\n\n"`,
		},
		{fakeMember{learner: true}, "/readyz/linearizable_read", `200 ` + text + ` "ok\n"`},
		{fakeMember{learner: true}, "/readyz/promoted", `200 ` + text + ` "ok\n"`},
		{fakeMember{}, "/readyz?include=promoted", `200 ` + text + ` "ok\n"`},
		{fakeMember{joining: true}, "/readyz", `200 ` + text + ` "ok\n"`},
		{
			fakeMember{joining: true}, "/readyz?include=promoted&exclude=non_learner",
			`503 ` + text + ` "[+]data_corruption ok\n[+]serializable_read ok\n` +
				`[+]linearizable_read ok\n[-]promoted failed: the member is still joining\n\n"`,
		},
		{fakeMember{}, "/livez/nothing", `404 ` + text + ` "404 page not found\n"`},
	} {
		cfg := Config{Member: &c.member}
		for _, h := range []http.Handler{handlerOf(t, cfg), NewMonitoring(cfg), NewPeer(cfg)} {
			if got := do(h, "GET", c.ask, ""); got != c.want {
				t.Errorf("%s of %+v:\n got %s\nwant %s", c.ask, c.member, got, c.want)
			}
		}
		if strings.HasSuffix(c.ask, "nothing") {
			continue
		}
		if got, want := do(handlerOf(t, cfg), "POST", c.ask, ""), `405 `+text+
			` "Method Not Allowed\n"`; got != want {
			t.Errorf("POST %s: %s, want %s", c.ask, got, want)
		}
	}
}

func TestChecksAreCounted(t *testing.T) {
	counted := &countedChecks{}
	h := NewMonitoring(Config{Member: &fakeMember{readErr: errors.New("x")}, Checks: counted})
	for _, target := range []string{
		"/health", "/health?serializable=true", "/livez", "/readyz/linearizable_read",
	} {
		do(h, "GET", target, "")
	}
	const want = "health false;health true;livez serializable_read true;" +
		"readyz linearizable_read false;"
	if got := counted.text.String(); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestPaths(t *testing.T) {
	other := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, "other ", r.URL.EscapedPath())
	})
	plain := handlerOf(t, Config{Member: &fakeMember{}, Other: other})
	profiling := handlerOf(t, Config{
		Member: &fakeMember{}, Other: other,
		Pprof: http.HandlerFunc(pprof.Index), Metrics: other,
	})
	for _, c := range []struct {
		h         http.Handler
		ask, want string
	}{
		{plain, "/kv/a//b/../c", `"other /kv/a//b/../c"`},
		{plain, "/kv/../health", `"other /kv/../health"`},
		{plain, "/nothing", `"other /nothing"`},
		{plain, "/metrics", `"other /metrics"`},
		{plain, "/v3/kv/range", `"other /v3/kv/range"`},
		{plain, "/debug/pprof/", `"other /debug/pprof/"`},
		{
			plain, "/version",
			`200 application/json "{\"etcdserver\":\"3.7.5\",\"etcdcluster\":\"3.7.0\",\"storage\":\"3.7.0\"}"`,
		},
		{plain, "/debug/vars", `\"memstats\": `},
		{profiling, "/debug/pprof/", "Types of profiles"},
		{profiling, "/debug/pprof/goroutine?debug=1", "goroutine profile"},
		{profiling, "/metrics", `"other /metrics"`},
		{
			NewPeer(Config{Member: &fakeMember{}}), "/members",
			`200 application/json "[{\"id\":7,\"peerURLs\":[\"http://a:1\"],\"name\":\"a\",\"clientURLs\":[\"http://a:2\"]}]\n"`,
		},
		{NewPeer(Config{Member: &fakeMember{}}), "/kv/a", `404 text/plain; charset=utf-8 "404 ` +
			`page not found: this is the peer port; use a client URL, as listed by /members`},
	} {
		if got := do(c.h, "GET", c.ask, ""); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", c.ask, got, c.want)
		}
	}
}

// TestRootRedirectsToConsole checks that only browsers are redirected.
func TestRootRedirectsToConsole(t *testing.T) {
	other := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "other")
	})
	with := handlerOf(t, Config{
		Member: &fakeMember{}, Other: other, Console: http.NotFoundHandler(),
	})
	without := handlerOf(t, Config{Member: &fakeMember{}, Other: other})
	const browser = "text/html,application/xhtml+xml,*/*;q=0.8"
	for _, c := range []struct {
		h                    http.Handler
		method, accept, want string
	}{
		{with, "GET", browser, "302"},
		{with, "GET", "*/*", "other"},
		{with, "POST", browser, "other"},
		{without, "GET", browser, "other"},
	} {
		if got := do(c.h, c.method, "/", "", "Accept", c.accept); !strings.Contains(got, c.want) {
			t.Errorf("%s %s: %s, want %s", c.method, c.accept, got, c.want)
		}
	}
}

func TestHostsAndOrigins(t *testing.T) {
	h := handlerOf(t, Config{
		Member: &fakeMember{}, Settings: Settings{
			Hosts: []string{"good.example"}, CORS: []string{"http://page.example"},
		},
	})
	for host, want := range map[string]string{
		"good.example:2379": "200", "good.example": "200", "bad.example:2379": "421", "": "421",
	} {
		if got := do(h, "GET", "/version", "", "Host", host); !strings.HasPrefix(got, want) {
			t.Errorf("host %q: %s, want %s", host, got, want)
		}
	}
	all := handlerOf(t, Config{Member: &fakeMember{}})
	for _, c := range []struct {
		h            http.Handler
		origin, want string
	}{
		{h, "http://page.example", "http://page.example"}, {h, "http://other.example", ""},
		{all, "http://other.example", "*"}, {all, "", "*"},
	} {
		for _, method := range []string{"GET", "OPTIONS"} {
			r := httptest.NewRequest(method, "http://good.example/version", nil)
			r.Header.Set("Origin", c.origin)
			w := httptest.NewRecorder()
			c.h.ServeHTTP(w, r)
			if got := w.Header().Get("Access-Control-Allow-Origin"); got != c.want ||
				w.Code != 200 || (w.Body.Len() == 0) != (method == "OPTIONS") {
				t.Errorf("%s from %q: %d, allowed %q, %q", method, c.origin, w.Code, got, w.Body)
			}
			// A cache must not serve one origin's response to another.
			if varies := w.Header().Get("Vary") == "Origin"; varies != (c.want != "*") {
				t.Errorf("%s from %q: Vary %q", method, c.origin, w.Header().Get("Vary"))
			}
			for name, want := range map[string]string{
				"Access-Control-Allow-Headers":  "if-none-match",
				"Access-Control-Expose-Headers": "ETag",
			} {
				if got := w.Header().Get(name); strings.Contains(got, want) != (c.want != "") {
					t.Errorf("%s from %q: %s: %q", method, c.origin, name, got)
				}
			}
		}
	}
}

// echoKV is a KV service with canned responses.
type echoKV struct{ pb.UnimplementedKVServer }

func (echoKV) Put(_ context.Context, req *pb.PutRequest) (*pb.PutResponse, error) {
	return &pb.PutResponse{Header: &pb.ResponseHeader{Revision: int64(len(req.Value))}}, nil
}

func (echoKV) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	return nil, status.Error(codes.OutOfRange,
		"etcdserver: mvcc: required revision has been compacted")
}

// echoWatch responds to each message.
type echoWatch struct{ pb.UnimplementedWatchServer }

func (echoWatch) Watch(s pb.Watch_WatchServer) error {
	for id := int64(1); ; id++ {
		if _, err := s.Recv(); err != nil {
			return nil
		}
		if err := s.Send(&pb.WatchResponse{WatchId: id, Created: true}); err != nil {
			return err
		}
	}
}

func gatewayOf(t *testing.T, maxRequestBytes int) http.Handler {
	t.Helper()
	l := bufconn.Listen(1 << 16)
	g := grpc.NewServer()
	pb.RegisterKVServer(g, echoKV{})
	pb.RegisterWatchServer(g, echoWatch{})
	go func() { _ = g.Serve(l) }()
	conn, err := Dial(l)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close(); g.Stop() })
	return handlerOf(t, Config{
		Member: &fakeMember{}, Gateway: conn, MaxRequestBytes: maxRequestBytes,
	})
}

func TestGateway(t *testing.T) {
	h := gatewayOf(t, 1<<20)
	for _, c := range []struct{ ask, body, want string }{
		{
			"/v3/kv/put", `{"key":"YQ==","value":"YmM="}`,
			`200 application/json "{\"header\":{\"revision\":\"2\"}}"`,
		},
		{"/v3beta/kv/put", `{"key":"YQ==","unknown":1}`, `200 application/json "{\"header\":{}}"`},
		{
			"/v3/kv/range", `{}`,
			`400 application/json "{\"code\":11,\"message\":\"etcdserver: mvcc: required revision has been compacted\"}"`,
		},
		{"/v3/kv/put", `{"key":`, `400 application/json`},
		// The test server lacks these services, but the gateway forwards the calls.
		{"/v3/lock/lock", `{"name":"YQ=="}`, `unknown service v3lockpb.Lock`},
		{"/v3/election/campaign", `{"name":"YQ=="}`, `unknown service v3electionpb.Election`},
		{"/v3/kv/nothing", `{}`, `404 application/json`},
		{
			"/v3/watch", `{"create_request":{}}{"create_request":{}}`,
			`"{\"result\":{\"watch_id\":\"1\",\"created\":true}}\n{\"result\":{\"watch_id\":\"2\",\"created\":true}}\n"`,
		},
	} {
		// Depending on the build, protojson may put a space after a comma.
		if got := strings.ReplaceAll(do(h, "POST", c.ask,
			c.body), `, \"`, `,\"`); !strings.Contains(got, c.want) {
			t.Errorf("%s %s:\n got %s\nwant %s", c.ask, c.body, got, c.want)
		}
	}
}

// TestGatewayMessagesAreBounded sends a JSON message above the size limit, and one above the
// nesting limit.
func TestGatewayMessagesAreBounded(t *testing.T) {
	h := gatewayOf(t, 1000)
	big := `{"key":"YQ==","value":"` + strings.Repeat("A", 2*1000+jsonOverheadBytes) + `"}`
	if got := do(h, "POST", "/v3/kv/put", big); !strings.Contains(got, "request is too large") {
		t.Errorf("a message above the size limit: %.200s", got)
	}
	deep := strings.Repeat(`{"success":[{"request_txn":`, maxJSONDepth) + "{}" +
		strings.Repeat("}]}", maxJSONDepth)
	if got := do(h, "POST", "/v3/kv/txn", deep); !strings.HasPrefix(got, "400") ||
		!strings.Contains(got, "depth") {
		t.Errorf("a deep message: %.200s", got)
	}
}

func TestSizeLimitIsPerMessage(t *testing.T) {
	m := &boundedMarshaler{Marshaler: jsonMarshaler(), maxBytes: 1 << 10}
	message := `{"create_request":{"key":"` + strings.Repeat("A", 600) + `"}}`
	d := m.NewDecoder(iotestHalf(strings.Repeat(message, 20)))
	for i := range 20 {
		if err := d.Decode(&pb.WatchRequest{}); err != nil {
			t.Fatalf("message %d: %v", i, err)
		}
	}
}

// iotestHalf returns a reader that yields a few hundred bytes at a time, like a connection.
func iotestHalf(text string) io.Reader { return &halfReader{strings.NewReader(text)} }

type halfReader struct{ io.Reader }

func (h *halfReader) Read(b []byte) (int, error) { return h.Reader.Read(b[:min(len(b), 300)]) }

// FuzzGatewayJSON checks that any transaction body is either rejected or survives a round trip.
func FuzzGatewayJSON(f *testing.F) {
	f.Add([]byte(`{"compare":[{"result":"EQUAL","target":"VALUE","key":"YQ==","value":"Yg=="}],"success":[{"request_put":{"key":"YQ=="}}]}`))
	f.Add([]byte(`[]`))
	f.Add([]byte(bearer + ", token"))
	f.Fuzz(func(t *testing.T, body []byte) {
		// The gateway also parses the WebSocket subprotocol, which may contain a token.
		h := headersOf(&http.Request{Header: http.Header{"Sec-Websocket-Protocol": {string(body)}}})
		token, found := strings.CutPrefix(h.Get("Authorization"), bearer+" ")
		if found != bytes.Contains(body, []byte(bearer+",")) ||
			!bytes.Contains(body, []byte(token)) {
			t.Errorf("%q is parsed as %v", body, h)
		}
		m := &boundedMarshaler{Marshaler: jsonMarshaler(), maxBytes: 1 << 16}
		req := &pb.TxnRequest{}
		if err := m.NewDecoder(bytes.NewReader(body)).Decode(req); err != nil {
			return
		}
		text, err := m.Marshal(req)
		if err != nil {
			t.Fatalf("%q: %v", body, err)
		}
		if err := m.NewDecoder(bytes.NewReader(text)).Decode(&pb.TxnRequest{}); err != nil &&
			len(text) < 1<<15 {
			t.Errorf("%s: %v", text, err)
		}
	})
}

// TestGatewayBodyHasADeadline checks that an incomplete body times out, except on a watch, whose
// client may send at any time.
func TestGatewayBodyHasADeadline(t *testing.T) {
	for path, waits := range map[string]bool{"/v3/kv/put": false, "/v3/watch": true} {
		synctest.Test(t, func(t *testing.T) {
			client, conn := net.Pipe()
			defer client.Close()
			handled := make(chan struct{})
			s := NewServer(withBodyDeadline(http.HandlerFunc(func(w http.ResponseWriter,
				r *http.Request) {
				defer close(handled)
				_, err := io.ReadAll(r.Body)
				if (err == nil) != waits {
					t.Errorf("%s: %v", path, err)
				}
			})), slog.New(slog.DiscardHandler))
			go func() { _ = s.Serve(&oneConn{conn: conn, done: make(chan struct{})}) }()
			defer s.Close()
			begun := time.Now()
			if _, err := io.WriteString(client,
				"POST "+path+" HTTP/1.1\r\nHost: h\r\nContent-Length: 4\r\n\r\n{"); err != nil {
				t.Fatal(err)
			}
			if waits {
				<-time.After(2 * bodyTimeout) // on synctest's fake clock
				go func() { _, _ = io.WriteString(client, "   ") }()
			}
			go func() { _, _ = io.Copy(io.Discard, client) }()
			<-handled
			if took := time.Since(begun); !waits && took != bodyTimeout {
				t.Errorf("%s: ended after %v", path, took)
			}
		})
	}
}

// oneConn is a listener with one connection.
type oneConn struct {
	conn net.Conn
	done chan struct{}
	once sync.Once
}

func (l *oneConn) Accept() (net.Conn, error) {
	if c := l.conn; c != nil {
		l.conn = nil
		return c, nil
	}
	<-l.done
	return nil, net.ErrClosed
}

func (l *oneConn) Close() error   { l.once.Do(func() { close(l.done) }); return nil }
func (l *oneConn) Addr() net.Addr { return &net.TCPAddr{} }

// Perl's Net::Etcd accepts trailers, but fails if it receives one.
func TestGatewayErrorHasNoTrailer(t *testing.T) {
	r := httptest.NewRequest("POST", "http://localhost/v3/kv/range", strings.NewReader("{}"))
	r.Header.Set("TE", "trailers")
	w := httptest.NewRecorder()
	gatewayOf(t, 1000).ServeHTTP(w, r)
	resp := w.Result()
	if !strings.Contains(w.Body.String(), "compacted") || len(resp.Trailer) > 0 {
		t.Errorf("the body %s has the trailer %v", w.Body, resp.Trailer)
	}
}
