package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/hammer"
)

const (
	mixTitle                 = "Kubernetes mix, 12 KB pods"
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
		c := mixCluster{b, &mix{pods: s.scaled(mixPods)}}
		s.progress.step("%s: writing %d pods", name, c.mix.pods)
		if c.mix.clients, err = b.connect(ctx); err != nil {
			return err
		}
		defer c.mix.clients.close()
		if err = c.mix.fill(ctx); err == nil {
			_, err = c.run(ctx, mixWarmUpRate, mixWarmUp)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		clusters[name] = c
	}
	return measure(clusters)
}

// run measures the mix until the members are idle again. A rate of 0 is as fast as possible.
func (c mixCluster) run(ctx context.Context, rate int, d time.Duration) (cost, error) {
	return c.bed.measureCost(func() (hammer.Figures, error) {
		figures, err := c.mix.run(ctx, rate, d)
		return figures, errors.Join(err, c.bed.awaitIdle(ctx))
	})
}

// compactAll measures a compaction of the remaining history, for each revision in it.
func (c mixCluster) compactAll(ctx context.Context) (cost, error) {
	revision, err := c.mix.revision(ctx)
	if err != nil {
		return cost{}, err
	}
	return c.bed.measureCost(func() (hammer.Figures, error) {
		_, err := c.mix.clients[0].Compact(ctx, revision, clientv3.WithCompactPhysical())
		err = errors.Join(err, c.bed.awaitIdle(ctx))
		return hammer.Figures{Done: revision - c.mix.compacted}, err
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
		return s.compareCompaction(ctx, clusters)
	})
}

func (s *session) compareMix(ctx context.Context, clusters map[string]mixCluster, rate int) error {
	title := fmt.Sprintf("%s, %d requests/s", mixTitle, rate)
	return s.compare(ctx, []line{
		{Condition: title, Metric: "server CPU, µs per request", Format: "%.0f", AtMost: 0.5},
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

// compareCompaction records the cost that is missing from runs shorter than mixCompactEvery.
func (s *session) compareCompaction(ctx context.Context, clusters map[string]mixCluster) error {
	cpu, disk := map[string][]float64{}, map[string][]float64{}
	for name, c := range clusters {
		r, err := c.compactAll(ctx)
		if err != nil {
			return fmt.Errorf("%s: failed to compact: %w", name, err)
		}
		cpu[name], disk[name] = []float64{r.cpuMicros}, []float64{r.writtenKB}
	}
	const title = mixTitle + ", compaction after all runs"
	return s.record(
		line{Condition: title, Metric: "server CPU, µs per revision", Format: "%.0f", Values: cpu},
		line{Condition: title, Metric: "disk writes, KB per revision", Format: "%.1f", Values: disk})
}

// measureSaturatedMix records the throughput of the Kubernetes mix. The client's CPU use shows how
// much of the machine was left for the members.
func measureSaturatedMix(ctx context.Context, s *session) error {
	const title = mixTitle + ", saturated"
	return s.withMixClusters(ctx, func(clusters map[string]mixCluster) error {
		return s.compare(ctx, []line{
			{Condition: title, Metric: rateMetric, Format: "%.0f", AtLeast: 4},
			{Condition: title, Metric: "server CPU, µs per request", Format: "%.0f"},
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

// measureLargePuts records the throughput of 64 KiB puts from etcd's Go client.
func measureLargePuts(ctx context.Context, s *session) error {
	const title, workers = "puts of 64 KiB, etcd's Go client", 100
	return s.compare(ctx, []line{
		{Condition: title, Metric: rateMetric, Format: "%.0f", AtLeast: 2},
		{Condition: title, Metric: "server CPU, µs per request", Format: "%.0f"},
		{Condition: title, Metric: "disk writes, KB per request", Format: "%.1f"},
	}, func(sub subject) ([]float64, error) {
		b, err := s.start(ctx, withQuota(sub, mixQuotaBytes), conditions{})
		if err != nil {
			return nil, err
		}
		defer b.stop()
		clients, err := b.connect(ctx)
		if err != nil {
			return nil, err
		}
		defer clients.close()
		l := hammer.Load{Clients: workers, Requests: int64(s.scaled(10_000))}
		newWorker := func(n int) hammer.ClientFunc {
			values := newObjectValues()
			return func(ctx context.Context) (string, error) {
				key := string(podKey(values.random.IntN(largeValueKeys)))
				_, err := clients.of(n).Put(ctx, key, values.next(largeValue))
				return opPut, err
			}
		}
		r, err := b.measureCost(func() (hammer.Figures, error) {
			return runWorkers(ctx, l, newWorker)
		})
		return []float64{r.Throughput, r.cpuMicros, r.writtenKB}, err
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
