package node

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/raft/history"
)

// servePeer returns the URL of a peer in the cluster that members 1 and 2 have bootstrapped.
func servePeer(t *testing.T, responses map[string]any) string {
	peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Etcd-Cluster-ID", idText(member.ClusterIDOf([]uint64{1, 2})))
		if responses[r.URL.Path] == nil {
			w.WriteHeader(http.StatusNotFound)
		}
		_ = json.NewEncoder(w).Encode(responses[r.URL.Path])
	}))
	t.Cleanup(peer.Close)
	return peer.URL
}

// TestRunningFoundersAreNotReportedAsDown covers a wiped member that no peer lists as started.
func TestRunningFoundersAreNotReportedAsDown(t *testing.T) {
	unused := []bootstrap.Member{{ID: 1, PeerURLs: []string{"http://a"}}}
	used := []bootstrap.Member{{ID: 1, PeerURLs: []string{"http://a"}, ClientURLs: []string{"c"}}}
	entries := &history.History{Epochs: []history.Epoch{{Term: 2, First: 2, Last: 9, ID: 7}}}
	cfg := new(Config)
	cfg.Server.InitialCluster = make(map[string][]string)
	for name, responses := range map[string]map[string]any{
		"down":  {},
		"empty": {bootstrap.PollPath: bootstrap.RepairRequest{Empty: true}},
		"wiped": {bootstrap.PollPath: bootstrap.RepairRequest{Empty: true, Earlier: true}},
		"used":  {"/members": used},
		"new":   {"/members": unused, bootstrap.PositionPath: bootstrap.LogPosition{Member: 1}},
		"crashed": {
			"/members":             unused,
			bootstrap.PositionPath: bootstrap.LogPosition{Member: 1, History: entries},
		},
	} {
		cfg.Server.InitialCluster[name] = []string{servePeer(t, responses)}
	}
	f := lifecycle.Founding{Allowed: true}
	joiner{cfg}.observeFounders(t.Context(), &f, cfg.Server.InitialCluster)
	plan := lifecycle.Decide(lifecycle.Facts{
		Repairs: true, Founding: f, Cluster: lifecycle.Cluster{Slot: lifecycle.Initial},
	})
	if f.Silent != "down at "+cfg.Server.InitialCluster["down"][0] ||
		f.Earlier != "crashed, used, wiped" ||
		!strings.Contains(plan.Remedy, "kvorum recover") {
		t.Errorf("%+v: %v", f, plan)
	}
}

// TestWipedMemberDoesNotTakeItsOldSlot has a survivor whose crash has lost the commit index, so it
// lists no member as started. Only its Raft log distinguishes it from a member of a new cluster.
func TestWipedMemberDoesNotTakeItsOldSlot(t *testing.T) {
	for hasRun, log := range map[bool]*history.History{
		false: {}, true: {Epochs: []history.Epoch{{Term: 2, First: 2, Last: 9, ID: 7}}},
	} {
		own := []string{servePeer(t, nil)}
		members := []bootstrap.Member{{ID: 1, Name: "a", PeerURLs: own}, {ID: 2, Name: "b"}}
		peer := servePeer(t, map[string]any{
			"/members":             members,
			bootstrap.PositionPath: bootstrap.LogPosition{Member: 2, History: log},
		})
		members[1].PeerURLs = []string{peer}
		source, err := bootstrap.ParseSource(peer, bootstrap.Defaults{}, nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, entry := range []Entry{
			{Source: source, Expect: 2}, {AutoJoin: true, Existing: true},
			{Existing: true}, {Join: Join{At: []string{peer}}},
		} {
			s := &starter{
				listeners: &listeners{peerMux: http.NewServeMux()},
				joiner: joiner{&Config{Entry: entry, Server: member.Config{
					Name: "a", FS: vfs.NewMem(), DataDir: "data",
					InitialCluster: bootstrap.Members{"a": own, "b": {peer}},
				}}},
			}
			s.polls = s.servePolls()
			plan := lifecycle.Decide(s.observe(t.Context()).Facts)
			if strings.Contains(plan.Reason, "may have run before") != hasRun ||
				(plan.Action == lifecycle.Join) == hasRun {
				t.Errorf("%+v, has run: %t: %v", entry, hasRun, plan)
			}
		}
	}
}
