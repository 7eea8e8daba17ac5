package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/hammer"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
	"github.com/kvorum/kvorum/lab/load/rpc"
)

const (
	// scenarioTimeout is the time after which the requests in flight count as failed.
	scenarioTimeout = time.Minute
	// With jitter, members stall jitterStalls times for jitterStall, and then run for jitterPause.
	jitterStalls, jitterStall, jitterPause = 2, 40 * time.Millisecond, 400 * time.Millisecond
)

// scenarioResult is the outcome of a scenario on one system.
type scenarioResult struct {
	times     []time.Duration // by application
	failed    int             // requests
	failure   error           // the first
	cores     float64         // used by all members, on average
	peakBytes int64           // the highest RSS of a member since its start
}

func (r scenarioResult) String() (text string) {
	for _, took := range r.times {
		text += fmt.Sprintf("%7.1f ms", millis(took))
	}
	if text += fmt.Sprintf("; %.1f cores, %d MiB", r.cores, r.peakBytes>>20); r.failed > 0 {
		text += fmt.Sprintf("; %d FAILED: %v", r.failed, r.failure)
	}
	return text
}

// slowdown returns the mean factor by which the applications took longer than in other.
func (r scenarioResult) slowdown(other scenarioResult) float64 {
	var ratios []float64
	for i, took := range r.times {
		ratios = append(ratios, float64(max(took, 1))/float64(max(other.times[i], 1)))
	}
	return geomean(ratios)
}

// scenarioRun is the state that the applications of one run share.
type scenarioRun struct {
	ctx      context.Context // its end closes all connections
	endpoint string
	number   int // distinguishes the runs on one cluster
	oneHost  bool

	mu     sync.Mutex
	ended  bool
	result scenarioResult
}

// run runs the scenario. It returns an error only if the measurement itself has failed.
func (s scenario) run(ctx context.Context, b *testbed, number int) (scenarioResult, error) {
	leader, err := b.findLeader(ctx)
	if err != nil {
		return scenarioResult{}, err
	}
	within, cancel := context.WithTimeout(ctx, scenarioTimeout)
	defer cancel()
	serving := b.Members[(leader+s.member)%members]
	r := &scenarioRun{ctx: within, endpoint: serving.Client, number: number, oneHost: s.oneHost}
	r.result.times = make([]time.Duration, len(s.apps))
	before, err1 := b.Usage()
	began := time.Now()
	var apps, stalls sync.WaitGroup
	for i, m := range b.Members {
		if s.jitter && i != leader {
			stalls.Go(func() { r.check(stall(within, m)) })
		}
	}
	for i, a := range s.apps {
		apps.Go(func() {
			if c := r.connect(i); c != nil {
				r.result.times[i] = a.run(r, c)
			}
		})
	}
	apps.Wait()
	after, err2 := b.Usage()
	r.mu.Lock()
	r.ended, r.result.cores = true, float64(after.CPU-before.CPU)/float64(time.Since(began))
	r.mu.Unlock()
	cancel()
	stalls.Wait()
	for _, m := range b.Members {
		u, failure := m.Usage()
		err, r.result.peakBytes = errors.Join(err, failure), max(r.result.peakBytes, u.PeakBytes)
	}
	return r.result, errors.Join(err, err1, err2, b.awaitIdle(ctx), ctx.Err())
}

// stall stops a member repeatedly, as a busy machine would, until ctx is done.
func stall(ctx context.Context, m *harness.Member) (err error) {
	for pause := jitterStall; err == nil && wait.For(ctx, pause); pause = jitterPause {
		for range jitterStalls {
			err = errors.Join(err, m.Pause())
			wait.For(ctx, jitterStall)
			err = errors.Join(err, m.Resume())
			wait.For(ctx, jitterStall/4)
		}
	}
	return err
}

// check counts a failed request. Those that the end of the run cancels do not count.
func (r *scenarioRun) check(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil && !r.ended {
		r.result.failed, r.result.failure = r.result.failed+1, cmp.Or(r.result.failure, err)
	}
}

// connect returns a connection from a numbered loopback address, or nil after a failure.
func (r *scenarioRun) connect(host int) *rpc.Conn {
	if r.oneHost {
		host = 0
	}
	from := &net.TCPAddr{IP: net.IPv4(127, 1, byte(host/250), byte(1+host%250))}
	c, err := rpc.Dial(r.ctx, rpc.From(from), r.endpoint, nil)
	if r.check(err); err == nil {
		context.AfterFunc(r.ctx, c.Close)
	}
	return c
}

// send starts a request, and calls done when it has ended in any way.
func (r *scenarioRun) send(c *rpc.Conn, req request, done func()) {
	end := func(size int, err error) {
		r.check(req.check(size, err))
		done()
	}
	if err := c.Go(req.method, req.message, end); err != nil {
		end(0, err)
	}
}

// call sends a request and waits for the response.
func (r *scenarioRun) call(c *rpc.Conn, req request) {
	r.check(req.check(c.Call(r.ctx, req.method, req.message)))
}

// sendAll sends requests at once, and returns the time until the last response.
func (r *scenarioRun) sendAll(c *rpc.Conn, count int, next requests) time.Duration {
	var open sync.WaitGroup
	open.Add(count)
	began := time.Now()
	for n := range count {
		r.send(c, next(n, nil), open.Done)
	}
	open.Wait()
	return time.Since(began)
}

// pace sends requests at a fixed rate, and returns their median latency.
func (r *scenarioRun) pace(
	c *rpc.Conn, rate int, duration time.Duration, next requests,
) time.Duration {
	var sent atomic.Int64
	res, err := workers(func(int) hammer.ClientFunc {
		return func(context.Context) (string, error) {
			r.call(c, next(int(sent.Add(1))-1, nil))
			return "request", nil // call has counted a failure
		}
	}).run(r.ctx, openLoop(rate, duration))
	if r.check(err); err != nil {
		return 0
	}
	return res.All.Latency.P50
}
