package main

import (
	"cmp"
	"slices"
)

// spread is the median, minimum and maximum of several runs.
type spread struct {
	Median float64
	Min    float64
	Max    float64
}

// spreadOf computes the spread of value over samples, which must not be empty.
func spreadOf[T any](samples []T, value func(T) float64) spread {
	xs := make([]float64, 0, len(samples))
	for _, s := range samples {
		xs = append(xs, value(s))
	}
	slices.SortFunc(xs, cmp.Compare[float64])
	n := len(xs)
	return spread{Median: (xs[(n-1)/2] + xs[n/2]) / 2, Min: xs[0], Max: xs[n-1]}
}

func mib(bytes int64) float64 { return float64(bytes) / (1 << 20) }
