package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/cli/devcluster/procs"
)

// saturationRow is a part that measures a row. It runs on fresh clusters, so that the peak memory
// is its own.
type saturationRow struct {
	name string
	// divisor shortens the row's runs.
	divisor int
	// minRate, maxCPU and maxP99 bound the ratios to etcd, unless they are zero.
	minRate, maxCPU, maxP99 float64
	// optional rows run only if --only names them, and also report latency.
	optional bool
}

// Targets for puts at saturation, as ratios to etcd.
const minPutRate, maxPutCPU = 3, 0.25

var saturationRows = []saturationRow{
	{name: "puts1", divisor: 5},
	{name: "puts1f", divisor: 5},
	{name: "puts1000", divisor: 1, minRate: minPutRate, maxCPU: maxPutCPU},
	{name: "ranges1000", divisor: 2, minRate: 2.2},
	{name: "txnput", divisor: 2},
	{name: "pages", divisor: 20},
	{name: "events", divisor: 4},
	{name: "keepalives", divisor: 2},
	{name: "values64k", divisor: 2},
	{name: "leader1000", divisor: 1, minRate: 3.3, maxCPU: 0.25, maxP99: 0.4, optional: true},
	{name: "serial1000", divisor: 1, minRate: 1.9, maxCPU: 0.25, optional: true},
	{name: "txnmixed", divisor: 1, minRate: 10, maxCPU: 0.33, optional: true},
	{name: "grants", divisor: 1, minRate: 2.5, maxCPU: 0.33, optional: true},
	{name: "one1000", divisor: 1, minRate: 2.5, maxCPU: 0.25, optional: true},
}

// Metrics of the saturation rows.
const (
	rateMetric = "throughput, /s"
	cpuMetric  = "server CPU, s per 100,000"
	peakMetric = "peak RSS, all members, MiB"
)

// row returns the shortened row.
func (r saturationRow) row(quick bool) row {
	row := rowNamed(r.name, quick)
	row.load.total /= r.divisor
	row.warm.total /= r.divisor
	return row
}

func (r saturationRow) measure(ctx context.Context, s *session) error {
	row := r.row(s.quick)
	samples, err := s.measureRow(ctx, row, s.subjects)
	if err != nil {
		return err
	}
	lines := r.lines(row.title, samples)
	if r.optional {
		p99 := p99Column.line(row.title, samples)
		p99.AtMost = r.maxP99
		lines = append(lines, p50Column.line(row.title, samples), p99)
	}
	return s.record(lines...)
}

// lines returns the throughput, the CPU time and the peak memory. The peak is that of all runs.
func (r saturationRow) lines(title string, samples map[string][]sample) []line {
	rate, cpu := rateColumn.line(title, samples), cpuColumn.line(title, samples)
	peak := peakColumn.line(title, samples)
	for name, peaks := range peak.Values {
		peak.Values[name] = []float64{slices.Max(peaks)}
	}
	rate.AtLeast, cpu.AtMost, peak.AtMost = r.minRate, r.maxCPU, 1
	return []line{rate, cpu, peak}
}

// column is one metric of a sample.
type column struct {
	metric, format string
	value          func(sample) float64
}

var (
	rateColumn = column{rateMetric, "%.0f", func(s sample) float64 { return s.Throughput }}
	p50Column  = column{p50Metric, "%.2f", func(s sample) float64 { return millis(s.P50) }}
	p99Column  = column{p99Metric, "%.2f", func(s sample) float64 { return millis(s.P99) }}
	cpuColumn  = column{cpuMetric, "%.2f", func(s sample) float64 { return s.CPU.Seconds() }}
	peakColumn = column{peakMetric, "%.0f", func(s sample) float64 { return mib(s.Peak) }}
)

// line returns the metric of each system's samples, without a target.
func (c column) line(condition string, samples map[string][]sample) line {
	return line{
		Condition: condition, Metric: c.metric, Format: c.format,
		Values: valuesOf(samples, c.value),
	}
}

// relative returns the ratio of each system's median in samples to its median in base. A target
// applies to Kvorum's ratio.
func (c column) relative(condition, baseName string, samples, base map[string][]sample) line {
	metric, _, _ := strings.Cut(c.metric, ",")
	l := line{
		Condition: condition, Metric: metric + " relative to " + baseName, Format: "%.2f",
		Absolute: true, Values: map[string][]float64{},
	}
	for name, runs := range base {
		l.Values[name] = []float64{ratio(spreadOf(samples[name], c.value), spreadOf(runs, c.value))}
	}
	return l
}

func valuesOf[T any](runs map[string][]T, value func(T) float64) map[string][]float64 {
	out := map[string][]float64{}
	for name, samples := range runs {
		for _, s := range samples {
			out[name] = append(out[name], value(s))
		}
	}
	return out
}

// measureFirstPuts measures the first puts of a new cluster, without a warm-up.
func measureFirstPuts(ctx context.Context, s *session) error {
	total := keySpace
	if s.quick {
		total /= 10
	}
	title := fmt.Sprintf("the first %d puts after a start, %d clients", total, manyClients)
	l := puts(manyClients, manyConns, total, keySize, keySpace, valueSize)
	samples := map[string][]sample{}
	for range s.runs {
		for _, sub := range s.subjects {
			b, err := s.start(ctx, sub, conditions{})
			if err != nil {
				return err
			}
			one, err := l.run(ctx, s.tools.load, b.Cluster, b.Endpoints())
			if b.stop(); err != nil {
				return fmt.Errorf("%s: %w", sub.name, err)
			}
			s.progress.step("%s: %-6s %.0f/s, %.2f cpu-s per 100,000, peak RSS %.0f MiB", title,
				sub.name, one.Throughput, one.CPU.Seconds(), mib(one.Peak))
			samples[sub.name] = append(samples[sub.name], one)
		}
	}
	return s.record(saturationRow{minRate: minPutRate, maxCPU: maxPutCPU}.lines(title, samples)...)
}

// measureMillion loads one member with a million keys, once, and restarts it.
func measureMillion(ctx context.Context, s *session) error {
	keys := bigKeys
	if s.quick {
		keys = bigKeysQuick
	}
	round, err := bigRound(ctx, s.partDir(), s.tools, s.subjects, keys, 0, 0, s.progress)
	if err != nil {
		return err
	}
	of := func(metric, format string, atMost float64, value func(*bigRun) float64) line {
		l := line{
			Condition: fmt.Sprintf("one member, %d keys", keys), Metric: metric, Format: format,
			AtMost: atMost, Values: map[string][]float64{},
		}
		for name, run := range round {
			l.Values[name] = []float64{value(run)}
		}
		return l
	}
	return s.record(
		of("puts while loading, /s", "%.0f", 0, func(r *bigRun) float64 { return r.LoadRate }),
		of("peak RSS, MiB", "%.0f", 1, func(r *bigRun) float64 { return mib(r.Loaded.PeakBytes) }),
		of("disk, MiB", "%.0f", 0, func(r *bigRun) float64 {
			return mib(r.StateBytes + r.LogBytes)
		}),
		of("restart to first read, s", "%.2f", 0, func(r *bigRun) float64 {
			return r.Clean.FirstRead.Seconds()
		}))
}

// measureStub compares both systems with the stub, which shows the limit imposed by grpc-go.
func measureStub(ctx context.Context, s *session) error {
	exe, err := os.Executable()
	if err != nil {
		return fmt.Errorf("failed to find the benchmark's executable: %w", err)
	}
	system := procs.System{Name: stubCommand, Command: []string{exe, stubCommand}}
	if err := s.measureAgainst(ctx, system, "puts1000", 0); err != nil {
		return err
	}
	return s.measureAgainst(ctx, system, "ranges1000", 0)
}

// measureT4 compares one member of each system with t4.
func measureT4(ctx context.Context, s *session) error {
	s.progress.step("building t4")
	binary, err := s.tools.builder.Build(ctx, "bench/t4", "t4", t4Package)
	if err != nil {
		return err
	}
	return s.measureAgainst(ctx, t4(binary), "one1000", 1)
}

// measureAgainst records the results of a row relative to those of a third system.
func (s *session) measureAgainst(
	ctx context.Context, other procs.System, rowName string, minRate float64,
) error {
	r := rowNamed(rowName, s.quick)
	samples, err := s.measureRow(ctx, r, slices.Concat(s.subjects, []subject{{other.Name, other}}))
	if err != nil {
		return err
	}
	base := map[string][]sample{}
	for _, name := range s.names() {
		base[name] = samples[other.Name]
	}
	var lines []line
	for _, c := range []column{rateColumn, p50Column, p99Column, cpuColumn, peakColumn} {
		lines = append(lines, c.relative(r.title, other.Name, samples, base))
	}
	lines[0].AtLeast = minRate
	return s.record(lines...)
}
