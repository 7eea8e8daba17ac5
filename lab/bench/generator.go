package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kvorum/kvorum/lab/bench/rpc"
)

// generator sends requests over connections that are assigned round-robin to its endpoints.
type generator []*rpc.Conn

func newGenerator(
	ctx context.Context, endpoints []string, conns int, config *tls.Config,
) (g generator, err error) {
	for i := range conns {
		c, err := rpc.Dial(ctx, endpoints[i%len(endpoints)], config)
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

// closedLoop sends total requests from clients that each wait for a response before they send the
// next request. It stops at the first failure.
func (g generator) closedLoop(
	ctx context.Context, clients, total int, next requests,
) (sample, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	defer context.AfterFunc(ctx, g.close)()
	var claimed atomic.Int64
	var running sync.WaitGroup
	took, began := make([]time.Duration, total), time.Now()
	running.Add(clients)
	for client := range clients {
		var (
			r    request
			n    int
			sent time.Time
			done rpc.Done
		)
		stop := func(err error) {
			fail(fmt.Errorf("%w: %w", errFailedRequests, err))
			running.Done()
		}
		send := func() {
			if n = int(claimed.Add(1)) - 1; n >= total {
				running.Done()
				return
			}
			r, sent = next(n, r.message[:0]), time.Now()
			if err := g[client%len(g)].Go(r.method, r.message, done); err != nil {
				stop(err)
			}
		}
		done = func(size int, err error) {
			if err := r.check(size, err); err != nil {
				stop(err)
				return
			}
			took[n] = time.Since(sent)
			send()
		}
		send()
	}
	running.Wait()
	if err := context.Cause(ctx); err != nil {
		return sample{}, err
	}
	return sampleOf(took, total, time.Since(began)), nil
}

// Limits of an open loop.
const (
	// drainMax is the time after the last request at which requests in flight count as failed.
	drainMax = 10 * time.Second
	// maxOpenRequests limits the requests of one run, and with it the number in flight.
	maxOpenRequests = 5_000_000
)

// outcome is the result of one request of an open loop.
type outcome struct {
	conn int
	// due is the intended send time, as an offset from the start of the run. Latency is measured
	// from due, so that a stalled server or generator cannot hide a delay.
	due, latency time.Duration
	err          error
}

// schedule returns the send times of a Poisson process with rate requests per second, and a random
// connection for each request. Equal arguments give equal schedules.
func schedule(rate int, duration time.Duration, conns int, seed uint64) []outcome {
	random := rand.New(rand.NewPCG(seed, 0))
	out := make([]outcome, min(max(1, int(float64(rate)*duration.Seconds())), maxOpenRequests))
	for i := range out {
		out[i].conn = random.IntN(conns)
		out[i].due = time.Duration(random.Int64N(int64(duration)))
	}
	slices.SortFunc(out, func(a, b outcome) int { return cmp.Compare(a.due, b.due) })
	return out
}

// openLoop sends each request at its due time, whether or not earlier requests have completed, and
// fills in the outcomes. If requests time out, it closes the connections.
func (g generator) openLoop(ctx context.Context, outcomes []outcome, next requests) error {
	limit, cancel := context.WithTimeout(ctx, outcomes[len(outcomes)-1].due+drainMax)
	defer cancel()
	defer context.AfterFunc(limit, g.close)()
	var inFlight sync.WaitGroup
	var buf []byte
	began := time.Now()
	for n := 0; n < len(outcomes) && ctx.Err() == nil; n++ {
		o, r := &outcomes[n], next(n, buf[:0])
		buf = r.message
		sleepUntil(began.Add(o.due))
		inFlight.Add(1)
		done := func(size int, err error) {
			o.latency, o.err = time.Since(began)-o.due, r.check(size, err)
			inFlight.Done()
		}
		if err := g[o.conn].Go(r.method, r.message, done); err != nil {
			done(0, err)
		}
	}
	inFlight.Wait()
	return ctx.Err()
}

// sleepUntil is more precise than time.Sleep, which oversleeps by up to a millisecond.
func sleepUntil(t time.Time) {
	for left := time.Until(t); left > 0; left = time.Until(t) {
		_ = unix.Nanosleep(new(unix.NsecToTimespec(int64(left))), nil) // repeated after a signal
	}
}
