package runner

import (
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/ops/devcluster"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// UpCluster is the FaultTarget that "kvorum up" runs in Dir.
type UpCluster struct{ Dir string }

// Check verifies that all members are running and that the endpoints belong to the cluster.
func (u UpCluster) Check(endpoints []string) error {
	resp, err := devcluster.Send(u.Dir, devcluster.Request{Action: "status"})
	if err != nil {
		return usage.Errorf("--faults requires a kvorum up cluster, but %w; alternatively, "+
			"\"kvorum-lab hammer\" starts a temporary cluster", err)
	}
	for _, n := range resp.Nodes {
		if undo := map[string]string{"paused": "resume", "stopped": "start"}[n.State]; undo != "" {
			return usage.Errorf("%s is %s, possibly because an earlier hammer run was killed: "+
				"run \"kvorum up %s %s\" first", n.Name, n.State, undo, n.Name)
		}
	}
	for _, e := range endpoints {
		if !slices.ContainsFunc(resp.Nodes, func(n devcluster.NodeState) bool {
			return bare(n.Client) == bare(e)
		}) {
			return usage.Errorf("--faults acts on the kvorum up cluster in %s, but %s is not one "+
				"of its members: omit --endpoints, or specify the cluster's directory with --dir",
				u.Dir, e)
		}
	}
	return nil
}

// bare normalizes an endpoint to host:port.
func bare(endpoint string) string {
	_, address, found := strings.Cut(endpoint, "://")
	if !found {
		address = endpoint
	}
	return strings.Replace(strings.TrimSuffix(address, "/"), "localhost:", "127.0.0.1:", 1)
}

// Members implements FaultTarget.
func (u UpCluster) Members() (names, endpoints []string, err error) {
	resp, err := devcluster.Send(u.Dir, devcluster.Request{Action: "status"})
	for _, n := range resp.Nodes {
		names, endpoints = append(names, n.Name), append(endpoints, n.Client)
	}
	return names, endpoints, err
}

// Can implements FaultTarget. The flags select only ProcessFaults for this target.
func (u UpCluster) Can(string) error { return nil }

// Act implements FaultTarget.
func (u UpCluster) Act(action string, members []string) (string, error) {
	_, err := devcluster.Send(u.Dir, devcluster.Request{Action: action, Nodes: members})
	return "", err
}
