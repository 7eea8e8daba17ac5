package console

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/api/etcdhttp"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/access"
	"github.com/kvorum/kvorum/replica"
)

// port is the client port of a real single-member cluster, without a network.
type port struct {
	t       *testing.T
	member  *member.Server
	handler http.Handler
}

func newPort(t *testing.T, cfg Config) *port {
	t.Helper()
	s, err := member.Open(member.Config{
		Name: "one", DataDir: "data", FS: vfs.NewMem(),
		Limits: replica.Limits{SegmentBytes: 64 << 10},
		Tuning: member.Tuning{
			TickInterval:   5 * time.Millisecond,
			Authentication: access.Authentication{BcryptCost: 4},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	<-s.Ready()
	handler, err := etcdhttp.New(etcdhttp.Config{Member: s.Local, Console: New(MemberOf(s), cfg)})
	if err != nil {
		t.Fatal(err)
	}
	return &port{t, s, handler}
}

// expect sends "METHOD route" as a user, checks the status, and returns the body.
func (p *port) expect(user, request, body string, status int, headers ...string) string {
	p.t.Helper()
	method, route, _ := strings.Cut(request, " ")
	r := httptest.NewRequest(method, "http://127.0.0.1:1"+dataPath+route, strings.NewReader(body))
	if user != "" {
		r.SetBasicAuth(user, "secret")
	}
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}
	w := httptest.NewRecorder()
	p.handler.ServeHTTP(w, r)
	if w.Code != status {
		p.t.Errorf("%s as %q: status %d, want %d: %.200q", request, user, w.Code, status, w.Body)
	}
	length := w.Header().Get("Content-Length")
	if length != "" && length != fmt.Sprint(w.Body.Len()) {
		p.t.Errorf("%s: Content-Length is %s for %d bytes", request, length, w.Body.Len())
	}
	return w.Body.String()
}

// enableAuth adds root, "user" with access to a/, and "wrong" with access to b/.
func (p *port) enableAuth() {
	p.t.Helper()
	do := func(action, format string, args ...any) {
		p.expect("", "POST admin/"+action, fmt.Sprintf(format, args...), 200)
	}
	for user, keys := range map[string]string{
		"root": `"key":"eg=="`, "user": `"key":"YS8=","range_end":"YTA="`,
		"wrong": `"key":"Yi8=","range_end":"YjA="`,
	} {
		do("user-add", `{"user":%q,"password":"secret"}`, user)
		do("role-add", `{"role":%q}`, user)
		do("role-grant-permission", `{"role":%q,"permType":"READWRITE",%s}`, user, keys)
		do("user-grant-role", `{"user":%[1]q,"role":%[1]q}`, user)
	}
	do("auth-enable", "{}")
}

// putAndDelete writes and then deletes each key, without authentication.
func (p *port) putAndDelete(keys ...string) {
	p.t.Helper()
	for _, key := range keys {
		_, err := p.member.Keys.Put(p.t.Context(), &pb.PutRequest{Key: []byte(key)})
		if err == nil {
			_, err = p.member.Keys.DeleteRange(p.t.Context(),
				&pb.DeleteRangeRequest{Key: []byte(key)})
		}
		if err != nil {
			p.t.Fatal(err)
		}
	}
}
