package devcluster

import (
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/ops/updir"
)

func TestSummary(t *testing.T) {
	nodes := []NodeState{
		{
			Name: "node1", State: "running", Client: "http://127.0.0.1:2379",
			Peer: "http://127.0.0.1:2380",
		},
		{
			Name: "node2", State: "running", Client: "http://127.0.0.1:22379",
			Peer: "http://127.0.0.1:22380",
		},
	}
	got := Summary(updir.DefaultDir, nodes, "kvorum")
	for _, want := range []string{
		"A 2-node cluster is ready", "node2  http://127.0.0.1:22379  http://127.0.0.1:22380",
		"curl http://127.0.0.1:22379/kv/greeting", "kvorum up kill node2\n",
		"kvorum put greeting hi\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the summary lacks %q:\n%s", want, got)
		}
	}
	got = Summary("other", nodes, "kvorum")
	for _, want := range []string{
		"kvorum up kill node2 --dir other\n",
		"put greeting hi --endpoints http://127.0.0.1:2379,http://127.0.0.1:22379\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the summary lacks %q:\n%s", want, got)
		}
	}
}
