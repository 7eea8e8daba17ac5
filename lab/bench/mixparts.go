package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kvorum/kvorum/hammer"
)

const (
	mixTitle                 = "Kubernetes mix, 12 KB pods"
	mixCPUMetric             = "server CPU, µs per request"
	mixWarmUp, mixWarmUpRate = 3 * time.Second, 500
)

// mixCluster is a cluster with the data of the mix. It serves all runs of a part, so that work
// which one run defers, such as Pebble's merges, is charged to a later one.
type mixCluster struct {
	bed *testbed
	mix *mix
}

// withMixClusters calls measure with a warmed-up cluster for each system.
func (s *session) withMixClusters(
	ctx context.Context, measure func(map[string]mixCluster) error,
) error {
	beds, err := s.startForKubernetes(ctx, s.subjects)
	if err != nil {
		return err
	}
	defer beds.stop()
	clusters := map[string]mixCluster{}
	for name, b := range beds {
		c, err := s.prepareMix(ctx, name, b)
		if err != nil {
			return err
		}
		defer c.mix.clients.close()
		clusters[name] = c
	}
	return measure(clusters)
}

// prepareMix writes the data of the mix, and warms the cluster up. The caller must close the
// clients of the result.
func (s *session) prepareMix(ctx context.Context, name string, b *testbed) (mixCluster, error) {
	clients, err := b.connect(ctx)
	if err != nil {
		return mixCluster{}, err
	}
	m := &mix{clients: clients, pods: s.scaled(mixPods), compactEvery: mixCompactEvery}
	c := mixCluster{b, m}
	s.progress.step("%s: writing %d pods", name, c.mix.pods)
	if err = c.mix.fill(ctx); err == nil {
		_, err = c.run(ctx, mixWarmUpRate, mixWarmUp)
	}
	if err != nil {
		clients.close()
		return mixCluster{}, fmt.Errorf("%s: %w", name, err)
	}
	return c, nil
}

// run measures the mix until the members are idle again. A rate of 0 is as fast as possible.
func (c mixCluster) run(ctx context.Context, rate int, d time.Duration) (cost, error) {
	return c.bed.measureCost(func() (hammer.Figures, error) {
		figures, err := c.mix.run(ctx, rate, d)
		return figures, errors.Join(err, c.bed.awaitIdle(ctx))
	})
}

// measureMix records the cost of the Kubernetes mix at the rates of real clusters.
func measureMix(ctx context.Context, s *session) error {
	return s.withMixClusters(ctx, func(clusters map[string]mixCluster) error {
		for _, rate := range s.mixRates {
			if err := s.compareMix(ctx, clusters, rate); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *session) compareMix(ctx context.Context, clusters map[string]mixCluster, rate int) error {
	title := fmt.Sprintf("%s, %d requests/s", mixTitle, rate)
	return s.compare(ctx, []line{
		{Condition: title, Metric: mixCPUMetric, Format: "%.0f", AtMost: 0.5},
		{Condition: title, Metric: "disk writes, KB per request", Format: "%.1f", AtMost: 0.5},
		{Condition: title, Metric: "median latency, ms", Format: "%.2f", AtMost: 1},
		{Condition: title, Metric: "99th percentile, ms", Format: "%.2f", AtMost: 1},
		{Condition: title, Metric: rateMetric, Format: "%.0f"}, // lower under overload
	}, func(sub subject) ([]float64, error) {
		r, err := clusters[sub.name].run(ctx, rate, s.steady)
		return []float64{
			r.cpuMicros, r.writtenKB, millis(r.Latency.P50), millis(r.Latency.P99), r.Throughput,
		}, err
	})
}

// compactions returns a part that measures the mix across count compactions.
func compactions(count int) func(context.Context, *session) error {
	return func(ctx context.Context, s *session) error { return s.measureCompactions(ctx, count) }
}

// measureCompactions records one long run of the mix. At six times the pace, each compaction has
// the revisions of a cluster with 50 requests/s.
func (s *session) measureCompactions(ctx context.Context, count int) error {
	const rate = 300
	title := fmt.Sprintf("Kubernetes mix, %d requests/s, %d compactions", rate, count)
	every := time.Duration(s.scaled(int(mixCompactEvery / 6)))
	lines := []line{
		{Condition: title, Metric: mixCPUMetric, Format: "%.0f", AtMost: 0.5},
		{Condition: title, Metric: "disk writes, KB per request", Format: "%.1f", AtMost: 0.5},
		{Condition: title, Metric: p50Metric, Format: "%.1f", AtMost: 1},
		{Condition: title, Metric: p99Metric, Format: "%.1f", AtMost: 1},
		{Condition: title, Metric: anonMetric, Format: "%.0f"},
	}
	return s.withMixClusters(ctx, func(clusters map[string]mixCluster) error {
		return s.compareRuns(ctx, 1, lines, func(sub subject) ([]float64, error) {
			c := clusters[sub.name]
			c.mix.compactEvery = every
			length := time.Duration(count)*every + every/2 // the last compaction has time to finish
			s.progress.step("%s: running the mix for %v", sub.name, length)
			stop := watchAnon(c.bed.Cluster)
			// The warm-up, or a run that is being repeated, has begun the first interval.
			r, err := c.run(ctx, rate, length-c.mix.loaded%every)
			peaks, sampleErr := stop()
			if err := errors.Join(err, sampleErr); err != nil {
				return nil, err
			}
			return []float64{
				r.cpuMicros, r.writtenKB, millis(r.Latency.P50), millis(r.Latency.P99),
				mib(slices.Max(peaks)),
			}, nil
		})
	})
}

// measureSaturatedMix records the throughput of the Kubernetes mix. The client's CPU use shows how
// much of the machine was left for the members.
func measureSaturatedMix(ctx context.Context, s *session) error {
	const title = mixTitle + ", saturated"
	return s.withMixClusters(ctx, func(clusters map[string]mixCluster) error {
		return s.compare(ctx, []line{
			{Condition: title, Metric: rateMetric, Format: "%.0f", AtLeast: 4},
			{Condition: title, Metric: mixCPUMetric, Format: "%.0f"},
			{Condition: title, Metric: "client CPU, µs per request", Format: "%.0f"},
			{Condition: title, Metric: anonMetric, Format: "%.0f", AtMost: 1},
		}, func(sub subject) ([]float64, error) {
			c := clusters[sub.name]
			stop := watchAnon(c.bed.Cluster)
			r, err := c.run(ctx, 0, s.steady)
			peaks, sampleErr := stop()
			if err := errors.Join(err, sampleErr); err != nil {
				return nil, err
			}
			return []float64{r.Throughput, r.cpuMicros, r.clientMicros, mib(slices.Max(peaks))}, nil
		})
	})
}

// scaled returns n, or a tenth of it with --quick.
func (s *session) scaled(n int) int {
	if s.quick {
		return n / 10
	}
	return n
}

// cost is the result of a load. CPU time and disk writes are per request, for all members together.
type cost struct {
	hammer.Figures
	cpuMicros, clientMicros, writtenKB float64
}

func (b *testbed) measureCost(load func() (hammer.Figures, error)) (c cost, err error) {
	usageBefore, err1 := b.Usage()
	writtenBefore, err2 := writtenBytes(b.Members...)
	own := ownCPU()
	c.Figures, err = load()
	usage, err3 := b.Usage()
	written, err4 := writtenBytes(b.Members...)
	if err := errors.Join(err, err1, err2, err3, err4); err != nil {
		return c, err
	}
	n := float64(c.Done)
	c.cpuMicros = (usage.CPU - usageBefore.CPU).Seconds() * 1e6 / n
	c.clientMicros, c.writtenKB = (ownCPU()-own).Seconds()*1e6/n, (written-writtenBefore)/1e3/n
	return c, nil
}
