package main

import (
	"strings"
	"testing"
)

func TestMixesAreReproducibleAndVaried(t *testing.T) {
	var all strings.Builder
	for seed := range mixesPerGroup {
		name := generateMix(seed).name
		if all.WriteString(name); name != generateMix(seed).name {
			t.Errorf("seed %d has two mixes", seed)
		}
	}
	for _, part := range []string{
		"lists/s", "asynchronous", "import", "agents", "watch", "lock", "host true", "host false",
		"jitter true", "jitter false",
	} {
		if !strings.Contains(all.String(), part) {
			t.Errorf("no mix of the first group has %q", part)
		}
	}
}

func TestHarmRequiresThatEtcdServes(t *testing.T) {
	for _, c := range []struct {
		etcd           scenarioResult
		limitMiB, want int
	}{
		{scenarioResult{peakBytes: 300 << 20}, 0, 7},
		{scenarioResult{peakBytes: 300 << 20}, 384, 7},
		{scenarioResult{peakBytes: 300 << 20}, 256, 0},
		{scenarioResult{failed: 1}, 0, 0},
	} {
		runs := comparedRuns{etcdName: c.etcd, kvorumName: {failed: 7}}
		if got := runs.harm(c.limitMiB); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
