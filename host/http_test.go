package host_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/kvorum/kvorum/host"
)

// request sends an HTTP request to member a, and discards the body of the response.
func (g *group) request(method, path string, header http.Header) (*http.Response, error) {
	r, err := http.NewRequestWithContext(within(g.t), method, "http://a:1"+path, nil)
	if err != nil {
		return nil, err
	}
	r.Header = header
	resp, err := (&http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return g.network.Dial("browser")(ctx, address)
		},
	}).RoundTrip(r)
	if err != nil {
		return nil, err
	}
	return resp, resp.Body.Close()
}

func sampleHandlers(_ *host.Member, mux *http.ServeMux) {
	mux.HandleFunc("PUT /ok", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("/panic", func(http.ResponseWriter, *http.Request) { panic("bug") })
	mux.HandleFunc("/abort", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
}

func TestAllowedOrigins(t *testing.T) {
	const app, other = "https://app.example.com", "https://other.example.com"
	for _, c := range []struct{ allowed, method, page, want string }{
		{"", "PUT", app, "403"},
		{"", "PUT", "http://localhost:3000", "200"},
		{app, "PUT", "", "200"},
		{app, "PUT", other, "403"},
		{app, "OPTIONS", other, "403"},
		{app + ":443/", "PUT", app, "200 " + app + " true"},
		{app, "OPTIONS", app, "204 " + app + " true PUT idempotency-key"},
		{"*", "PUT", other, "200 " + other},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t)
			g.start("a", host.Config{
				HTTPHandlers: sampleHandlers, AllowedOrigins: strings.Fields(c.allowed),
			})
			resp, err := g.request(c.method, "/ok", http.Header{
				"Origin": {c.page}, "Access-Control-Request-Method": {"PUT"},
				"Access-Control-Request-Headers": {"idempotency-key"},
			})
			if err != nil {
				t.Fatal(err)
			}
			got := fmt.Sprint(resp.StatusCode)
			for _, name := range []string{"Origin", "Credentials", "Methods", "Headers"} {
				got += " " + resp.Header.Get("Access-Control-Allow-"+name)
			}
			if strings.TrimSpace(got) != c.want {
				t.Errorf("%+v: got %q", c, got)
			}
		})
	}
	disaster{newGroup(t)}.wantError("a", host.Config{AllowedOrigins: []string{"app.example.com"}},
		"is not an origin")
}

func TestHTTPPanicsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		g.start("a", host.Config{Bootstrap: true, HTTPHandlers: sampleHandlers})
		for _, path := range []string{"/panic", "/abort", "/ok"} {
			if _, err := g.request("PUT", path, http.Header{}); (err == nil) != (path == "/ok") {
				t.Errorf("%s: %v", path, err)
			}
		}
		g.wantMetric("a", "kvorum_host_panics_total 1")
	})
}
