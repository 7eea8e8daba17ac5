package migratecmd

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/util/netutil"
)

func TestCheckNetworkWarnsOnlyOfRunningPeers(t *testing.T) {
	serve := func(offset time.Duration) []string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Date", time.Now().Add(offset).UTC().Format(http.TimeFormat))
		}))
		t.Cleanup(s.Close)
		return []string{s.URL}
	}
	p := netutil.Prober{Dial: func(ctx context.Context, address string) (net.Conn, error) {
		if address == "closed:1" {
			return nil, errors.New("connection refused")
		}
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}}
	running, closed := new(pb.StatusResponse), []string{"http://closed:1"}
	f := checkNetwork(t.Context(), p, []*Member{
		{Name: "self", status: running, peerURLs: closed},
		{Name: "down", peerURLs: closed},
		{Name: "good", status: running, peerURLs: serve(0)},
		{Name: "firewalled", status: running, peerURLs: closed},
		{Name: "late", status: running, peerURLs: serve(-time.Hour)},
	}, 0)
	if len(f) != 2 || f.Worst() != migration.Warning ||
		!strings.Contains(f[0].Detail, "firewalled is running, but a new connection") ||
		!strings.Contains(f[1].Detail, "clock of member late") {
		t.Errorf("got %+v", f)
	}
}
