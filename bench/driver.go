package main

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// driver runs a workload and returns its throughput, latencies and request count. A driver that
// needs setup calls begin afterwards, so that the servers' earlier CPU use is excluded.
type driver func(
	ctx context.Context, endpoints []string, l load, begin func() error,
) (s sample, done int, err error)

// driverTimeout is far above normal latency, because a failed request aborts the benchmark.
const driverTimeout = time.Minute

// sampleOf summarizes a run in which done requests completed in the given time. It sorts the
// latencies in took, which must not be empty.
func sampleOf(took []time.Duration, done int, in time.Duration) sample {
	slices.SortFunc(took, cmp.Compare[time.Duration])
	return sample{
		Throughput: float64(done) / in.Seconds(), P50: took[len(took)/2],
		P99: took[len(took)*99/100],
	}
}

// grantTTL, in seconds, is long enough that no lease expires during a benchmark.
const grantTTL = 24 * 60 * 60
