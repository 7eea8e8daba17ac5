package etcdhttp

import (
	"encoding/json"
	"net/http"
	"strconv"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
)

// peerMember is one entry in the response of /members on the peer port.
type peerMember struct {
	ID         uint64   `json:"id"`
	PeerURLs   []string `json:"peerURLs"`
	IsLearner  bool     `json:"isLearner,omitempty"`
	Name       string   `json:"name,omitempty"`
	ClientURLs []string `json:"clientURLs,omitempty"`
	PeerOnly   bool     `json:"peerOnly,omitempty"`
}

// NewPeer returns the HTTP handler for the peer port: /members, /version, /position and the health
// checks.
func NewPeer(cfg Config) http.Handler {
	cfg = cfg.withDefaults()
	mux := http.NewServeMux()
	addMonitoring(mux, cfg)
	mux.HandleFunc("/version", onlyGet(cfg.serveVersion))
	mux.HandleFunc("/members", onlyGet(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Etcd-Cluster-ID", strconv.FormatUint(cfg.Member.ClusterID(), 16))
		members := []peerMember{}
		for _, m := range cfg.Member.Members() {
			members = append(members, peerMember{
				ID: uint64(m.ID), PeerURLs: m.PeerURLs, IsLearner: m.IsManualLearner(),
				Name: m.PublishedName(), ClientURLs: m.ClientURLs,
				PeerOnly: m.Disk != "" && len(m.ClientURLs) == 0,
			})
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(members)
	}))
	if cfg.LogPosition != nil {
		mux.HandleFunc(bootstrap.PositionPath, onlyGet(cfg.servePosition))
	}
	for _, path := range []string{"/{$}", "/kv/", "/v3/", "/console/"} { // paths of the client port
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "404 page not found: this is the peer port; use a client URL, as "+
				"listed by /members", http.StatusNotFound)
		})
	}
	return Guard(cfg, mux)
}

func (c Config) servePosition(w http.ResponseWriter, r *http.Request) {
	c.LogPosition().ServeHTTP(w, r)
}
