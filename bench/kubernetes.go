package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/verify/hammer/kubeload"
)

// Parameters of the Kubernetes benchmarks.
const (
	// kubernetesQuota leaves room for the objects of the largest cluster and for their history.
	kubernetesQuota = "--quota-backend-bytes=8589934592"
	// saturatedNodes and saturatedPods are the nodes and the pods per node at saturation.
	saturatedNodes, saturatedPods = 1000, 5
)

// kubernetesRun is the part of a run in the output of kvorum hammer that the benchmarks use.
type kubernetesRun struct {
	All        hammer.Figures
	Kubernetes kubeload.Report
	// peakBytes is the sum of the members' peak RSS at the end of the last run.
	peakBytes int64
}

// runKubernetes runs hammer's Kubernetes profile against a fresh cluster.
func (s *session) runKubernetes(
	ctx context.Context, sub subject, flags ...string,
) ([]kubernetesRun, error) {
	sub.system.Extra = append([]string{kubernetesQuota}, sub.system.Extra...)
	b, err := s.start(ctx, sub, conditions{})
	if err != nil {
		return nil, err
	}
	defer b.stop()
	cmd := exec.CommandContext(ctx, s.tools.subject.system.Command[0], slices.Concat([]string{
		"hammer", "--endpoints=" + strings.Join(b.Endpoints(), ","), "--profile=kubernetes",
		"--compact-every=4s", "--keep", "--output=json",
		"--pod-bytes=" + strconv.Itoa(podBytes), "--lists=range,stream,keys",
	}, flags)...)
	var stderr strings.Builder
	cmd.Stderr, cmd.SysProcAttr = &stderr, dieWithParent()
	var res struct{ Runs []kubernetesRun }
	text, err := cmd.Output()
	if err == nil {
		err = json.Unmarshal(text, &res)
	}
	if err != nil || len(res.Runs) == 0 {
		return nil, fmt.Errorf("%s: kvorum hammer failed: %w: %s", sub.name, err, stderr.String())
	}
	u, err := b.Usage()
	res.Runs[len(res.Runs)-1].peakBytes = u.PeakBytes
	return res.Runs, err
}

// saturateKubernetes sends the profile's requests as fast as a cluster responds.
func (s *session) saturateKubernetes(
	ctx context.Context, sub subject, duration time.Duration,
) (kubernetesRun, error) {
	s.progress.step("%s: %s: running unthrottled for %v", s.part, sub.name, duration)
	runs, err := s.runKubernetes(ctx, sub, "--unthrottled", "--nodes="+strconv.Itoa(saturatedNodes),
		"--pods-per-node="+strconv.Itoa(saturatedPods), "--warm-up="+(duration/2).String(),
		"--duration="+duration.String())
	if err != nil {
		return kubernetesRun{}, err
	}
	r := runs[0]
	s.progress.step("%s: %s: %.0f requests/s, watch lag p99 %v %s", s.part, sub.name,
		r.All.Throughput, r.Kubernetes.WatchLag.P99, strings.Join(r.Kubernetes.Problems, "; "))
	return r, nil
}

// measureKubernetes records the throughput of the Kubernetes profile at saturation.
func measureKubernetes(ctx context.Context, s *session) error {
	l := line{
		Condition: "Kubernetes profile, unthrottled", Metric: "requests/s", Format: "%.0f",
		AtLeast: 4, Values: map[string][]float64{},
	}
	peak := l
	peak.Metric, peak.AtLeast, peak.AtMost, peak.Values = peakMetric, 0, 1, map[string][]float64{}
	duration := 8 * time.Second
	if s.quick {
		duration /= 4
	}
	for range s.runs {
		for _, sub := range s.subjects {
			var r kubernetesRun
			err := s.unthrottled(ctx, func() (err error) {
				r, err = s.saturateKubernetes(ctx, sub, duration)
				return err
			})
			if err != nil {
				return err
			}
			l.Values[sub.name] = append(l.Values[sub.name], r.All.Throughput)
			peak.Values[sub.name] = append(peak.Values[sub.name], mib(r.peakBytes))
			// Throughput does not count if requests fail or the watches cannot keep up.
			if k := r.Kubernetes; r.All.Refused+r.All.Unknown+k.MissingEvents > 0 || k.Error != "" {
				l.Overloaded = append(l.Overloaded, sub.name)
			}
		}
	}
	return s.record(l, peak)
}
