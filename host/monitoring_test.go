package host_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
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

func TestMonitoringPort(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	g, address := newGroup(t), taken.Addr().String()
	config := func() host.Config {
		cfg := g.network.Config("a", host.Config{
			State: g.state("a"), HTTPHandlers: servePage, Logger: g.logger("a"),
		})
		cfg.MonitoringListen = address
		return cfg
	}
	_, err = host.Open(config())
	if !strings.Contains(fmt.Sprint(err), "address for monitoring") {
		t.Fatalf("with the port in use: %v", err)
	}
	_ = taken.Close()
	a := openMember(t, config())
	for path, want := range map[string]int{"/metrics": 200, "/page": 404} {
		resp, err := http.Get("http://" + address + path)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("%s: %s", path, resp.Status)
		}
	}
	_ = a.Close()
	openMember(t, config()) // Close has released the port
}
