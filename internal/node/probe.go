package node

import "net/http"

// ServeProbe serves /livez and /readyz for a container's health check. Unlike at the member's URLs,
// a joining member is not ready before its promotion, because a rollout would stop the next voter.
func (n *Node) ServeProbe(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.URL.Path != "/livez" && r.URL.Path != "/readyz":
		http.NotFound(w, r)
	case r.URL.Path == "/readyz" && !n.isVoter():
		http.Error(w, "the member is not a voter", http.StatusServiceUnavailable)
	default:
		n.servers.monitoring.ServeHTTP(w, r)
	}
}

func (n *Node) isVoter() bool {
	for _, m := range n.member.Local.Members() {
		if m.ID == n.member.Local.ID() {
			return !m.IsLearner
		}
	}
	return false
}
