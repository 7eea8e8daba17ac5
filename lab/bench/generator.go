package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/lab/load/rpc"
)

const (
	// valueSize is the default value size in bytes.
	valueSize = 256
	// grantTTL, in seconds, is long enough that no lease expires during a benchmark.
	grantTTL = 24 * 60 * 60
	// driverTimeout is far above normal latency, because a failed request aborts the benchmark.
	driverTimeout = time.Minute
	// runTimeout limits a step that is not a load.
	runTimeout = 5 * time.Minute
	// drainMax is the timeout of a request in an open loop, and maxInFlight limits their number.
	drainMax, maxInFlight = 10 * time.Second, 2000
)

// errFailedRequests is returned when requests of a workload have failed.
var errFailedRequests = errors.New("requests failed")

// workers returns client n of a load.
type workers func(n int) hammer.ClientFunc

// run runs a load. Its failed requests are part of the result.
func (w workers) run(ctx context.Context, l hammer.Load) (*hammer.Result, error) {
	res, err := hammer.Run(ctx, l, func(n int) (hammer.Client, error) { return w(n), nil })
	return res, errors.Join(err, context.Cause(ctx))
}

// runWorkers runs a load whose requests must all succeed.
func runWorkers(ctx context.Context, l hammer.Load, w workers) (hammer.Figures, error) {
	return runWorkersUntil(ctx, l, w, func(time.Duration) bool { return false })
}

// runWorkersUntil is like runWorkers, but also ends the load once done returns true.
func runWorkersUntil(
	ctx context.Context, l hammer.Load, w workers, done func(elapsed time.Duration) bool,
) (hammer.Figures, error) {
	loading, end := context.WithCancel(ctx)
	defer end()
	l.Timeout = driverTimeout
	l.Tell = func(i hammer.Interval) {
		if done(i.At) || i.Refused+i.Unknown > 0 {
			end()
		}
	}
	res, err := w.run(loading, l)
	switch {
	case res == nil || ctx.Err() != nil:
		return hammer.Figures{}, err
	case len(res.Errors) > 0:
		return hammer.Figures{}, fmt.Errorf("%w: %s", errFailedRequests, res.Errors[0].Text)
	case res.All.Done == 0:
		return hammer.Figures{}, fmt.Errorf("%w: none completed", errFailedRequests)
	}
	return res.All, nil
}

// openLoop returns a load with enough clients that a slow response delays no other request.
func openLoop(rate int, d time.Duration) hammer.Load {
	return hammer.Load{
		Clients: min(int(float64(rate)*min(d, drainMax).Seconds())+1, maxInFlight),
		Rate:    float64(rate), Duration: d, Timeout: drainMax,
	}
}

// percentilesOf returns the median and the p99 of an open loop. A percentile is drainMax if it
// falls among the requests that failed or were never sent, or an overloaded system would seem fast.
func percentilesOf(res *hammer.Result) (p50, p99 time.Duration) {
	missed := res.All.Refused + res.All.Unknown + res.Unsent
	switch all := missed + res.All.Done; {
	case missed*2 > all:
		return drainMax, drainMax
	case missed*100 > all:
		return res.All.Latency.P50, drainMax
	}
	return res.All.Latency.P50, res.All.Latency.P99
}

// generator is a set of connections that are assigned round-robin to its endpoints.
type generator []*rpc.Conn

// newGenerator connects to endpoints of the testbed. The caller must close the result.
func (b *testbed) newGenerator(
	ctx context.Context, endpoints []string, conns int,
) (g generator, err error) {
	for i := range conns {
		c, err := rpc.Dial(ctx, b.dial, endpoints[i%len(endpoints)], b.TLS)
		if err != nil {
			g.close()
			return nil, err
		}
		g = append(g, c)
	}
	return g, nil
}

// close closes the connections, which fails the requests in flight.
func (g generator) close() {
	for _, c := range g {
		c.Close()
	}
}

func (r request) check(responseBytes int, err error) error {
	if err == nil && responseBytes < r.minResponse {
		return fmt.Errorf("%s returned %d bytes, expected at least %d", r.method, responseBytes,
			r.minResponse)
	}
	return err
}

// sending returns workers that share one sequence of requests. The kind of a request is the
// address of its member.
func (g generator) sending(next requests) workers {
	var sent atomic.Int64
	return func(n int) hammer.ClientFunc {
		c := g[n%len(g)]
		var r request
		return func(ctx context.Context) (string, error) {
			r = next(int(sent.Add(1))-1, r.message[:0])
			return c.Address(), r.check(c.Call(ctx, r.method, r.message))
		}
	}
}

// closedLoop sends total requests from clients that each wait for their previous response.
func (g generator) closedLoop(
	ctx context.Context, clients, total int, next requests,
) (hammer.Figures, error) {
	return runWorkers(ctx, hammer.Load{Clients: clients, Requests: int64(total)}, g.sending(next))
}
