package chart

import (
	"fmt"
	"strings"
	"testing"
)

// TestUpgradeAfterScale checks that an upgrade preserves a count set by kubectl scale unless the
// replicas value has changed.
func TestUpgradeAfterScale(t *testing.T) {
	for _, c := range []struct {
		scaled, value int
		// orphans is true if the StatefulSet is deleted without its pods, to expand the volumes.
		orphans bool
		want    int
	}{
		{3, 3, false, 3},
		{5, 3, false, 5},
		{0, 3, false, 0},
		{5, 7, false, 7},
		{5, 1, false, 1},
		{5, 3, true, 5},
		{11, 3, true, 11},
		{2, 3, true, 3},
	} {
		const values = "{replicas: %d, load: {clients: 1}, storage: {whenScaled: Delete}}"
		cluster := newCluster(t)
		cluster.apply(fmt.Sprintf(values, 3))
		cluster.scale(c.scaled)
		if c.orphans {
			cluster.delete("StatefulSet")
		}
		text := cluster.apply(fmt.Sprintf(values, c.value))
		wants := []string{
			fmt.Sprintf("\n  replicas: %d\n", c.want),
			fmt.Sprintf("%d members are starting", c.want),
		}
		if c.want == 0 { // a paused cluster must keep its volumes
			wants = append(wants, "whenScaled: Retain")
		} else {
			wants = append(wants, "whenScaled: Delete",
				fmt.Sprintf("kvorum-%d.kvorum-members.default.svc:2379\"}", c.want-1))
		}
		for _, want := range wants {
			if !strings.Contains(text, want) {
				t.Errorf("%+v: %q is missing in\n%s", c, want, text)
			}
		}
	}
}
