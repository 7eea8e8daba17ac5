package main

import (
	"context"
	"slices"
)

// saturationRow is a part that measures a row. It runs on fresh clusters, so that the peak memory
// is its own.
type saturationRow struct {
	name string
	// divisor shortens the row's runs.
	divisor int
	// minRate and maxCPU bound the ratios to etcd, unless they are zero.
	minRate, maxCPU float64
}

var saturationRows = []saturationRow{
	{name: "puts1", divisor: 5},
	{name: "puts1f", divisor: 5},
	{name: "puts1000", divisor: 1, minRate: 3, maxCPU: 0.25},
	{name: "ranges1000", divisor: 2, minRate: 2.2},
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
	return s.record(r.lines(row.title, samples)...)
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

func valuesOf[T any](runs map[string][]T, value func(T) float64) map[string][]float64 {
	out := map[string][]float64{}
	for name, samples := range runs {
		for _, s := range samples {
			out[name] = append(out[name], value(s))
		}
	}
	return out
}
