package host_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/kvorum/kvorum/host"
)

func (g *group) wantStatus(url string, want int) {
	g.t.Helper()
	client := http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return g.network.Dial("client")(ctx, address)
		},
	}}
	resp, err := client.Get("http://" + url)
	if err != nil {
		g.t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != want {
		g.t.Errorf("%s: %s, want %d", url, resp.Status, want)
	}
}

func TestReadiness(t *testing.T) {
	t.Parallel()
	for state, enter := range troubledMembers {
		synctest.Test(t, func(t *testing.T) {
			g := newJournals(t, journal.inMemory)
			enter(g)
			g.settle()
			got := httptest.NewRecorder()
			g.members["x"].Monitoring().ServeHTTP(got, httptest.NewRequest("GET", "/readyz", nil))
			if got.Code != http.StatusServiceUnavailable {
				t.Errorf("%s: %d %s", state, got.Code, got.Body)
			}
			if g.members["b"] != nil { // the majority
				g.wantStatus("b:1/readyz", http.StatusOK)
			}
		})
	}
}

func TestApplicationKeepsThePathOfReadiness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		g.start("a", host.Config{HTTPHandlers: func(_ *host.Member, mux *http.ServeMux) {
			mux.HandleFunc("GET /{key}", http.NotFound)
		}})
		g.wantStatus("a:1/readyz", http.StatusNotFound)
	})
}
