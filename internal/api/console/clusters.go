package console

import (
	"io"
	"net/http"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client/clusterspb"
)

const clustersPath = dataPath + "clusters"

// logicalCluster is an element of the response of clustersPath.
type logicalCluster struct {
	Name       string   `json:"name"`
	ID         string   `json:"id"`
	State      string   `json:"state"`
	Port       uint32   `json:"port"`
	Machines   []string `json:"machines"`
	Leader     string   `json:"leader,omitempty"`
	SizeBytes  int64    `json:"size_bytes"`
	QuotaBytes int64    `json:"quota_bytes"`
	Problems   []string `json:"problems,omitempty"`
	// Open is set if any client has full access. ClientNames lists the only certificates that the
	// cluster admits, if it is restricted to some.
	Open        bool     `json:"open,omitempty"`
	ClientNames []string `json:"client_names,omitempty"`
}

// clusters lists the logical clusters. The caller has the root role.
func (h *handler) clusters(q *query) (any, error) {
	var resp *clusterspb.ClusterListResponse
	var err error
	if h.cfg.Clusters != nil {
		resp, err = h.cfg.Clusters(q.r.Context(), new(clusterspb.ClusterListRequest))
	}
	all := list(resp.GetClusters(), func(c *clusterspb.LogicalCluster) logicalCluster {
		out := logicalCluster{
			Name: c.Settings.Name, ID: strconv.FormatUint(c.Id, 16), State: c.State,
			Port: c.Settings.Port, Machines: c.Machines, Problems: c.Problems,
			Open: c.Open, ClientNames: c.Settings.ClientNames,
		}
		for _, m := range c.Members {
			if m.Role == "leader" {
				out.Leader, out.SizeBytes, out.QuotaBytes = m.Machine, m.SizeBytes, m.QuotaBytes
			}
		}
		return out
	})
	return map[string][]logicalCluster{"clusters": all}, err
}

// serveClusterMetrics lets Prometheus scrape a logical cluster with credentials for the root.
func (h *handler) serveClusterMetrics(w http.ResponseWriter, r *http.Request) {
	resp, err := h.cfg.Maintenance.Metrics(r.Context(), &clusterspb.ClusterMetricsRequest{
		Name: r.PathValue("name"), Machine: r.URL.Query().Get("machine"),
	})
	switch outcome := status.Convert(err); outcome.Code() {
	case codes.OK:
		w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
		_, _ = io.WriteString(w, resp.Text)
	case codes.NotFound:
		fail(w, http.StatusNotFound, "not_found", outcome.Message())
	case codes.PermissionDenied:
		fail(w, http.StatusForbidden, "permission_denied", outcome.Message())
	default:
		fail(w, http.StatusServiceUnavailable, "unavailable", outcome.Message())
	}
}
