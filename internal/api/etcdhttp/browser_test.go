package etcdhttp

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/pprof"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/api/console"
	"github.com/kvorum/kvorum/internal/api/rest"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/replica"
)

func TestWebPages(t *testing.T) {
	const foreign, rebound = "Origin: http://other.test", "Host: other.test:1|User-Agent: Mozilla/5"
	for _, c := range []struct {
		want                   int
		auth                   bool
		cors, request, headers string
	}{
		{200, false, "", "PUT /kv/a", "Host: other.test:1"},
		{200, false, "", "PUT /kv/a", "Origin: http://localhost:3000"},
		{200, false, "", "PUT /kv/a", "Origin: http://a:2"}, // another member's console
		{200, false, "", "GET /version", foreign},
		{200, false, "*", "PUT /kv/a", foreign},
		{200, false, "http://other.test:80", "PUT /kv/a", foreign},
		{403, false, "", "PUT /kv/a", foreign},
		{403, false, "", "OPTIONS /kv/a", foreign},
		{403, false, "https://ours.test", "POST /v3/kv/put", foreign},
		{403, false, "", "PUT /kv/a", foreign + "|Authorization: Bearer x"},
		{200, true, "", "PUT /kv/a", foreign + "|Authorization: Bearer x"},
		{200, true, "", "OPTIONS /kv/a", foreign},
		{200, true, "", "POST /v3/auth/authenticate", foreign},
		{403, true, "", "OPTIONS /etcdserverpb.KV/Put", foreign},
		{403, true, "", "PUT /kv/a", foreign + "|Authorization: Basic eDp4"},
		{403, true, "", "GET /v3/watch", foreign + "|Cookie: token=x"},
		{421, false, "", "GET /kv/a", rebound},
		{200, true, "", "GET /kv/a", rebound},
		{200, false, "", "PUT /kv/a", clusterHeader + ": bb,cc"},
		{409, false, "", "PUT /kv/a", clusterHeader + ": cc"},
	} {
		h := handlerOf(t, Config{
			Member: &fakeMember{auth: c.auth}, Settings: Settings{CORS: strings.Fields(c.cors)},
			Other: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
		})
		w := send(h, c.request, "", strings.Split(c.headers, "|")...)
		if w.Code != c.want || c.want == 403 &&
			w.Header().Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%+v: status %d with %v", c, w.Code, w.Header())
		}
	}
	cfg := Config{Member: &fakeMember{}, Metrics: http.NotFoundHandler()}
	for _, h := range []http.Handler{NewPeer(cfg), NewMonitoring(cfg)} {
		if w := send(h, "GET /metrics", "", strings.Split(rebound, "|")...); w.Code != 421 {
			t.Errorf("DNS rebinding at the peer or metrics port: status %d", w.Code)
		}
	}
}

// send serves "METHOD /path" as if it had arrived at a loopback address.
func send(h http.Handler, request, body string, headers ...string) *httptest.ResponseRecorder {
	method, path, _ := strings.Cut(request, " ")
	r := httptest.NewRequest(method, "http://127.0.0.1:1"+path, strings.NewReader(body))
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		if r.Header.Set(name, value); name == "Host" {
			r.Host = value
		}
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey,
		&net.TCPAddr{IP: net.IPv6loopback, Port: 1})))
	return w
}

// authenticatedPort returns the client port of a member with the user root, password "secret".
func authenticatedPort(t *testing.T) http.Handler {
	t.Helper()
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cfg := member.Config{
		DataDir: "data", FS: vfs.NewMem(),
		Tuning: member.Tuning{TickInterval: 5 * time.Millisecond},
		Limits: replica.Limits{SegmentBytes: 64 << 10},
	}
	cfg.BcryptCost = 4
	s, err := member.Open(cfg)
	check(nil, err)
	t.Cleanup(func() { _ = s.Close() })
	<-s.Ready()
	check(s.Accounts.UserAdd(t.Context(), &pb.AuthUserAddRequest{Name: "root", Password: "secret"}))
	check(s.Accounts.UserGrantRole(t.Context(),
		&pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
	check(s.Accounts.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	return handlerOf(t, Config{
		Member: s.Local, Other: rest.New(rest.MemberOf(s), nil),
		Console: console.New(console.MemberOf(s), console.Config{}),
		Pprof:   http.HandlerFunc(pprof.Index),
		Metrics: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
	})
}

// TestAnonymousPaths compares the paths that respond without credentials with the list in the docs.
// It finds the console's paths in the source, so that a new one cannot be forgotten.
func TestAnonymousPaths(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	_, list, _ := strings.Cut(read("../../../docs/operations/authentication.md"),
		"## Anonymous access")
	list, _, _ = strings.Cut(list, "\n## ")
	paths := strings.Fields("/version /health /livez /readyz /metrics /debug/vars /debug/pprof/ " +
		"/console/ /console/settings.json /kv/a /kv/?prefix /kv/a?watch")
	files, _ := filepath.Glob("../console/*.go")
	for _, file := range files {
		for _, m := range regexp.MustCompile(`= dataPath \+ "(.+)"`).FindAllStringSubmatch(
			read(file), -1) {
			paths = append(paths, "/console/v1/"+m[1]+"?key=a&text=a&rev=1")
		}
	}
	h := authenticatedPort(t)
	for _, path := range paths {
		name, _, _ := strings.Cut(path, "?")
		w := send(h, "GET "+path, "")
		if listed := strings.Contains(list, "`GET "+name+"`"); listed != (w.Code != 401) {
			t.Errorf("%s: status %d, listed as anonymous: %t", path, w.Code, listed)
		}
	}
}

func TestSignOutRevokesToken(t *testing.T) {
	h := authenticatedPort(t)
	body := send(h, "POST /console/v1/sign-in", `{"name":"root","password":"secret"}`).Body.String()
	header := "Authorization: Bearer " + strings.Split(body, `"`)[3]
	for i, want := range []int{200, 401} {
		if w := send(h, "POST /console/v1/sign-out", body, header); w.Code != want {
			t.Errorf("sign-out %d: status %d, want %d: %s", i+1, w.Code, want, w.Body)
		}
	}
}
