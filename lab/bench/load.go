package main

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
)

// valueSize is the default value size in bytes.
const valueSize = 256

// load is a closed-loop workload.
type load struct {
	clients, conns int
	total          int
	requests       requests
}

// puts is a workload of puts that cycle through a key space.
func puts(clients, conns, total, keySize, keySpace, valueSize int) load {
	return load{
		clients: clients, conns: conns, total: total,
		requests: putRequests(binaryKeys(keySize, keySpace), valueSize),
	}
}

// rangeKey is the key that the range benchmarks read. It is written before they start.
const rangeKey = "bench"

// ranges is a workload of linearizable reads of rangeKey.
func ranges(total int) load {
	key := func(int) []byte { return []byte(rangeKey) }
	return load{
		clients: manyClients, conns: manyConns, total: total,
		requests: getRequests(key, valueSize, false),
	}
}

// sample is the result of one run.
type sample struct {
	// Throughput is in requests per second.
	Throughput float64
	// P50 and P99 are latencies seen by the client.
	P50 time.Duration
	P99 time.Duration
	// CPU is the total for all members per cpuUnit requests.
	CPU time.Duration
	// Peak is the sum of the members' peak resident memory since they started.
	Peak int64
}

// cpuUnit is the number of requests for which CPU time is reported.
const cpuUnit = 100_000

// errFailedRequests is returned when requests of a workload have failed.
var errFailedRequests = errors.New("requests failed")

// run measures the workload on one cluster, with connections assigned round-robin to the endpoints.
func (l load) run(ctx context.Context, c *procs.Cluster, endpoints []string) (sample, error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout+time.Duration(l.total)*timeoutPerRequest)
	defer cancel()
	g, err := newGenerator(ctx, endpoints, l.conns, nil)
	if err != nil {
		return sample{}, err
	}
	defer g.close()
	before, err1 := c.Usage()
	s, err := g.closedLoop(ctx, l.clients, l.total, l.requests)
	after, err2 := c.Usage()
	s.CPU, s.Peak = (after.CPU-before.CPU)*cpuUnit/time.Duration(l.total), after.PeakBytes
	return s, errors.Join(err, err1, err2)
}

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
