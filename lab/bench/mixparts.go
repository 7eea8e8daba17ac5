package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/hammer"
)

const (
	mixTitle        = "Kubernetes mix, 12 KB pods"
	serverCPUMetric = "server CPU, µs per request"
	clientCPUMetric = "client CPU, µs per request"
)

// withMixes calls measure with a warmed-up cluster for each system.
func (s *session) withMixes(ctx context.Context, measure func(map[string]*mix) error) error {
	beds, err := s.startForKubernetes(ctx)
	if err != nil {
		return err
	}
	defer beds.stop()
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	clusters := map[string]*mix{}
	for name, b := range beds {
		if clusters[name], err = s.prepareMix(ctx, name, b); err != nil {
			return err
		}
	}
	return measure(clusters)
}

// measureMix records the cost of the Kubernetes mix at the rates of real clusters.
func measureMix(ctx context.Context, s *session) error {
	return s.withMixes(ctx, func(clusters map[string]*mix) error {
		for _, rate := range s.mixRates {
			if err := s.compareMix(ctx, clusters, rate); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *session) compareMix(ctx context.Context, clusters map[string]*mix, rate int) error {
	title := fmt.Sprintf("%s, %d requests/s", mixTitle, rate)
	return s.compare(ctx, []line{
		{Condition: title, Metric: serverCPUMetric, Format: "%.0f", AtMost: 0.5},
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
		{Condition: title, Metric: serverCPUMetric, Format: "%.0f", AtMost: 0.5},
		{Condition: title, Metric: "disk writes, KB per request", Format: "%.1f", AtMost: 0.5},
		{Condition: title, Metric: p50Metric, Format: "%.1f", AtMost: 1},
		{Condition: title, Metric: p99Metric, Format: "%.1f", AtMost: 1},
		{Condition: title, Metric: anonMetric, Format: "%.0f"},
	}
	return s.withMixes(ctx, func(clusters map[string]*mix) error {
		return s.compareRuns(ctx, s.subjects, 1, lines, func(sub subject) ([]float64, error) {
			c := clusters[sub.name]
			c.CompactEvery = every
			length := time.Duration(count)*every + every/2 // the last compaction has time to finish
			s.progress.step("%s: running the mix for %v", sub.name, length)
			stop := watchAnon(c.bed.Cluster)
			r, err := c.run(ctx, rate, length)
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
	return s.withMixes(ctx, func(clusters map[string]*mix) error {
		return s.compare(ctx, []line{
			{Condition: title, Metric: rateMetric, Format: "%.0f", AtLeast: 4},
			{Condition: title, Metric: serverCPUMetric, Format: "%.0f"},
			{Condition: title, Metric: clientCPUMetric, Format: "%.0f"},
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
	// peakBytes is the sum of the members' peak RSS since they started.
	peakBytes int64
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
	c.peakBytes = usage.PeakBytes
	c.cpuMicros = (usage.CPU - usageBefore.CPU).Seconds() * 1e6 / n
	c.clientMicros, c.writtenKB = (ownCPU()-own).Seconds()*1e6/n, (written-writtenBefore)/1e3/n
	return c, nil
}

// ownCPU returns the CPU time of this process.
func ownCPU() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for invalid arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
