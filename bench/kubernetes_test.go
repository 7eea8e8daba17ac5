package main

import (
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/verify/hammer/kubeload"
)

func TestNodeSteps(t *testing.T) {
	got := nodeSteps(kubeload.Rate(10_010))
	if !strings.HasPrefix(got, "1000,2000,") || !strings.HasSuffix(got, ",12000") {
		t.Errorf("got %s, want 1000 to 12000", got)
	}
	if got := nodeSteps(1); got != "100" { // hammer rejects a repeated size
		t.Errorf("got %s, want 100", got)
	}
}

func TestLargestSustained(t *testing.T) {
	runs := []kubernetesRun{
		{Kubernetes: kubeload.Report{Nodes: 1}}, {Kubernetes: kubeload.Report{Nodes: 2}},
		{Kubernetes: kubeload.Report{Nodes: 3, Problems: []string{"slow"}}},
	}
	if got, err := largestSustained(runs); got != 2 || err != nil {
		t.Errorf("got %d (%v), want 2", got, err)
	}
	for _, oneSided := range [][]kubernetesRun{runs[:2], runs[2:]} {
		if got, err := largestSustained(oneSided); err == nil {
			t.Errorf("got %d for %v, want an error", got, oneSided)
		}
	}
}
