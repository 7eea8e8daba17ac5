package hammer

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// timerGrain is the local timer delay that is not attributed to the system under test.
	timerGrain = time.Millisecond
	// errorPause is the minimum delay after an error in a closed loop.
	errorPause = 20 * time.Millisecond
	// maxBacklog is the longest queueing delay at which an open loop still counts as steady.
	maxBacklog = 100 * time.Millisecond
	// never is longer than any load: 146 years, in nanoseconds.
	never = 1 << 62
)

// Run generates the load and returns the measurements. It calls connect once per client, numbered
// from 0, before it sends any request. Canceling ctx ends the load early without an error; requests
// in flight are allowed to complete.
func Run(ctx context.Context, load Load, connect func(n int) (Client, error)) (*Result, error) {
	if err := load.Validate(); err != nil {
		return nil, fmt.Errorf("invalid load: %w", err)
	}
	r := &run{Load: load, recorder: newRecorder(), over: make(chan struct{})}
	for n := range load.Clients {
		c, err := connect(n)
		if err != nil {
			return nil, fmt.Errorf("client %d: %w", n, err)
		}
		r.clients = append(r.clients, &client{Client: c})
	}
	r.base = time.Now()
	if load.WarmUpMax == 0 {
		r.measure(0)
	}
	var clients, clock sync.WaitGroup
	for _, c := range r.clients {
		clients.Go(func() { r.runClient(ctx, c) })
	}
	ended := make(chan struct{})
	clock.Go(func() { r.runClock(ctx, ended) })
	clients.Wait()
	close(ended)
	clock.Wait()
	for _, c := range r.clients {
		c.close()
	}
	return r.result(), nil
}

// run is the state of a running load. Times are offsets from base.
type run struct {
	Load
	*recorder
	clients []*client
	base    time.Time
	// due counts the open-loop requests that clients have claimed, and begun those that they have
	// sent. sent counts all measured requests.
	due, begun, sent atomic.Int64
	// measuring is set when the warm-up ends, and from is that time. until is the end of the load,
	// or 0 if it is unknown.
	measuring   atomic.Bool
	from, until atomic.Int64
	// over is closed when no more requests may be sent, and last is that time.
	over     chan struct{}
	overOnce sync.Once
	last     atomic.Int64

	warmUp    WarmUp
	intervals []Interval
}

func (r *run) now() time.Duration { return time.Since(r.base) }

// measure ends the warm-up.
func (r *run) measure(at time.Duration) {
	r.from.Store(int64(at))
	if r.Duration > 0 {
		r.until.Store(int64(at + r.Duration))
	}
	r.measuring.Store(true)
}

func (r *run) end() {
	r.overOnce.Do(func() {
		r.last.Store(int64(r.now()))
		close(r.over)
	})
}

// client is a Client and the state of its request in flight.
type client struct {
	Client

	mu     sync.Mutex // guards the fields below
	busy   bool
	late   bool // the request timed out
	began  time.Duration
	ctx    context.Context // shared by requests until one times out
	cancel context.CancelFunc
}

func (r *run) runClient(ctx context.Context, c *client) {
	ctx = context.WithoutCancel(ctx) // let requests in flight complete
	defer c.end()
	for own := int64(0); r.Each == 0 || own < r.Each; {
		from, ok := r.next()
		if !ok {
			return
		}
		measured := r.measuring.Load()
		if measured {
			own++
		}
		if measured && r.Requests > 0 && r.sent.Add(1) > r.Requests {
			r.end()
			return
		}
		sent := r.now()
		kind, err := c.Do(c.begin(ctx, sent))
		if errors.Is(err, ErrStop) {
			r.end()
			return
		}
		if late := c.end(); late && err != nil {
			err = fmt.Errorf("no response within %v: %w", r.Timeout, err)
		}
		ended := r.now()
		r.note(outcome{
			kind: kind, took: ended - from, answered: ended - sent, err: err, measured: measured,
		})
		if r.Rate == 0 && !r.think(err) {
			return
		}
	}
}

// begin returns the context for a request. The context is reused until a request times out, because
// a context and a timer per request would cost more than the rest of hammer.
func (c *client) begin(ctx context.Context, at time.Duration) context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx == nil || c.ctx.Err() != nil {
		c.ctx, c.cancel = context.WithCancel(ctx)
	}
	c.busy, c.late, c.began = true, false, at
	return c.ctx
}

// end marks the request as complete and reports whether it timed out.
func (c *client) end() (late bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.busy = false
	return c.late
}

// think pauses a closed-loop client between two requests. It returns false if the load ends.
func (r *run) think(err error) bool {
	pause := r.Think
	if r.ThinkMore > 0 {
		pause += rand.N(r.ThinkMore + 1)
	}
	if err != nil {
		pause = max(pause, errorPause)
	}
	return pause == 0 || r.wait(pause)
}

// wait sleeps for pause. It returns false if the load ends first.
func (r *run) wait(pause time.Duration) bool {
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-r.over:
		return false
	}
}

// next waits until the next request is due, and returns the time from which its latency is
// measured.
func (r *run) next() (from time.Duration, ok bool) {
	select {
	case <-r.over:
		return 0, false
	default:
	}
	now := r.now()
	if r.Rate == 0 {
		return now, !r.isOver(now)
	}
	due := time.Duration(min(float64(r.due.Add(1)-1)/r.Rate*float64(time.Second), never))
	if r.isOver(due) || r.isOver(now) {
		return 0, false
	}
	// The end of the load is unknown until the warm-up ends, which may happen during the wait.
	if due > now && (!r.wait(due-now) || r.isOver(due)) {
		return 0, false
	}
	r.begun.Add(1)
	if due <= now {
		return due, true
	}
	return min(r.now(), due+timerGrain), true
}

func (r *run) isOver(at time.Duration) bool {
	until := r.until.Load()
	return until > 0 && int64(at) >= until
}

// isBehind reports whether open-loop requests have been waiting for a free client for longer than
// random variation explains.
func (r *run) isBehind(now time.Duration) bool {
	return r.Rate > 0 && float64(r.due.Load()) < (now-maxBacklog).Seconds()*r.Rate
}

// runClock closes the intervals, ends the warm-up, and cancels requests that time out.
func (r *run) runClock(ctx context.Context, ended <-chan struct{}) {
	intervals := time.NewTicker(r.Interval)
	defer intervals.Stop()
	overdue := time.NewTicker(max(r.Timeout/10, time.Millisecond))
	defer overdue.Stop()
	stopped, last, s := ctx.Done(), time.Duration(0), steadiness{}
	for {
		select {
		case <-ended:
			r.close(&last)
			return
		case <-stopped:
			stopped = nil
			r.end()
		case <-overdue.C:
			now := r.now()
			if r.isOver(now) {
				r.end()
			}
			for _, c := range r.clients {
				c.cancelIfOverdue(now - r.Timeout)
			}
		case <-intervals.C:
			i := r.close(&last)
			if r.measuring.Load() {
				continue
			}
			steady, spread := s.add(i)
			if steady = steady && !r.isBehind(last); steady || last >= r.WarmUpMax {
				r.warmUp = WarmUp{Took: last, Steady: steady, Spread: spread}
				r.reset()
				r.measure(last)
			}
		}
	}
}

func (c *client) close() {
	if c.cancel != nil {
		c.cancel()
	}
}

// cancelIfOverdue cancels the request in flight if it started before the given time.
func (c *client) cancelIfOverdue(before time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.busy && c.began < before {
		c.late = true
		c.cancel()
	}
}

// close ends the interval that started at *last.
func (r *run) close(last *time.Duration) Interval {
	now := r.now()
	i := r.collect()
	i.At, i.Length = now, now-*last
	*last = now
	if i.WarmUp = !r.measuring.Load(); !i.WarmUp {
		i.At -= time.Duration(r.from.Load())
	}
	r.intervals = append(r.intervals, i)
	if r.Tell != nil {
		r.Tell(i)
	}
	return i
}

func (r *run) result() *Result {
	from := time.Duration(r.from.Load())
	last := time.Duration(r.last.Load())
	if last == 0 {
		last = r.now()
	}
	elapsed := last
	if r.Requests > 0 {
		elapsed = r.now()
	}
	if until := time.Duration(r.until.Load()); until > 0 {
		elapsed, last = min(elapsed, until), min(last, until)
	}
	elapsed = max(elapsed-from, 1)
	res := &Result{
		Started: r.base.Add(from), Elapsed: elapsed, WarmUp: r.warmUp,
		Kinds: []Figures{}, Intervals: []Interval{}, Errors: []ErrorCount{},
	}
	all := newCounts("all")
	for _, c := range r.kinds {
		res.Kinds = append(res.Kinds, c.figures(elapsed))
		all.add(c)
	}
	slices.SortFunc(res.Kinds, func(a, b Figures) int { return strings.Compare(a.Kind, b.Kind) })
	res.All = all.figures(elapsed)
	for _, i := range r.intervals {
		if i.WarmUp = i.WarmUp && r.measuring.Load(); i.WarmUp {
			i.At -= from
		}
		res.Intervals = append(res.Intervals, i)
	}
	if r.Rate > 0 && r.Duration > 0 {
		due, measured := int64(last.Seconds()*r.Rate), int64((last-from).Seconds()*r.Rate)
		res.Unsent = max(0, min(due-r.begun.Load(), measured))
	}
	for e, n := range r.errors {
		e.Count = n
		res.Errors = append(res.Errors, e)
	}
	sortErrors(res.Errors)
	return res
}
