package main

import (
	"slices"
	"time"
)

// median returns the median of values, which must not be empty.
func median(values []float64) float64 {
	sorted, n := slices.Sorted(slices.Values(values)), len(values)
	return (sorted[(n-1)/2] + sorted[n/2]) / 2
}

func mib(bytes int64) float64 { return float64(bytes) / (1 << 20) }

// percentile sorts took and returns percentile p, which is below 100, or 0 if took is empty.
func percentile(took []time.Duration, p int) time.Duration {
	if len(took) == 0 {
		return 0
	}
	slices.Sort(took)
	return took[len(took)*p/100]
}

func millis(d time.Duration) float64 { return d.Seconds() * 1e3 }
