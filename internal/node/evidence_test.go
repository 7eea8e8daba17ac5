package node

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/node/startup"
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/internal/server/autopilot"
)

// TestRunningFoundersAreNotReportedAsDown covers a wiped member that no peer lists as started.
func TestRunningFoundersAreNotReportedAsDown(t *testing.T) {
	unused := []bootstrap.Member{{ID: 1, PeerURLs: []string{"http://a"}}}
	used := []bootstrap.Member{{ID: 1, PeerURLs: []string{"http://a"}, ClientURLs: []string{"c"}}}
	entries := &history.History{Epochs: []history.Epoch{{Term: 2, First: 2, Last: 9, ID: 7}}}
	cfg := new(Config)
	cfg.Server.InitialCluster = make(map[string][]string)
	for name, responses := range map[string]map[string]any{
		"down":  {},
		"empty": {autopilot.Path: autopilot.Request{Empty: true}},
		"wiped": {autopilot.Path: autopilot.Request{Empty: true, Earlier: true}},
		"used":  {"/members": used},
		"new":   {"/members": unused, bootstrap.PositionPath: bootstrap.LogPosition{Member: 1}},
		"crashed": {
			"/members":             unused,
			bootstrap.PositionPath: bootstrap.LogPosition{Member: 1, History: entries},
		},
	} {
		peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if w.Header().Set("X-Etcd-Cluster-ID", "1"); responses[r.URL.Path] == nil {
				w.WriteHeader(http.StatusNotFound)
			}
			_ = json.NewEncoder(w).Encode(responses[r.URL.Path])
		}))
		t.Cleanup(peer.Close)
		cfg.Server.InitialCluster[name] = []string{peer.URL}
	}
	f := startup.Founding{Allowed: true}
	joiner{cfg}.observeFounders(t.Context(), &f)
	plan := startup.Decide(startup.Facts{
		Repairs: true, Founding: f, Cluster: startup.Cluster{Slot: startup.Initial},
	})
	if f.Silent != "down" || f.Earlier != "crashed, used, wiped" ||
		!strings.Contains(plan.Remedy, "kvorum recover") {
		t.Errorf("%+v: %v", f, plan)
	}
}
