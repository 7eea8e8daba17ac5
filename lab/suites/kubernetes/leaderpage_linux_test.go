package kubernetes

import (
	"context"
	"strings"
	"testing"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TestLeaderpage applies the example's manifest and checks that exactly one pod reports leadership,
// that the service reaches leader and followers, and that deleting the leader causes a failover.
func TestLeaderpage(t *testing.T) {
	p := startPlane(t)
	if p == nil {
		return
	}
	p.mustKubectl("apply", "-f", "examples/leaderpage/deployment.yaml")
	defer p.logs()
	first := p.awaitLeaderpage("")
	for _, answer := range []string{"was served", "was not served"} {
		until(t, "the service returns a page that "+answer+" by the leader",
			func(ctx context.Context) bool {
				return strings.Contains(load(ctx, "http://leaderpage"), answer)
			})
	}
	p.mustKubectl("delete", "pod", first)
	t.Logf("leadership moved from %s to %s", first, p.awaitLeaderpage(first))
}

// awaitLeaderpage waits until exactly one of three pods, other than before, reports leadership, and
// returns its name.
func (p *plane) awaitLeaderpage(before string) (leader string) {
	p.t.Helper()
	until(p.t, "one of three pods reports leadership", func(ctx context.Context) bool {
		pods, err := p.client.CoreV1().Pods("default").List(ctx,
			meta.ListOptions{LabelSelector: "app=leaderpage"})
		if err != nil {
			return false
		}
		leaders, others := 0, 0
		for _, pod := range pods.Items {
			page := load(ctx, "http://"+pod.Status.PodIP+":8080")
			switch {
			case strings.Contains(page, "was served by the leader"):
				leaders++
				leader = pod.Name
			case strings.Contains(page, "was not served by the leader"):
				others++
			}
		}
		return leaders == 1 && others == 2 && leader != before
	})
	return leader
}
