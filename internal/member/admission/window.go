package admission

import (
	"context"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/util/budget"
)

// A light client is slow during a flood because of the work that is in flight ahead of it: in the
// kernel, in the Go scheduler and on the other members. While CPU time is short, a window limits
// that work. It does not limit any rate. Each completed request starts the next, so the member
// stays busy, and the flood waits here, where it delays no other client.

const (
	// minWindow is the smallest window, in units of cost. It keeps batches large enough to share
	// their syncs and messages.
	minWindow = 64
	// A request's window grows by its own size for each agingTime that the request has waited. A
	// window that is too small for a workload thus causes a bounded delay, never a growing backlog.
	agingTime = 2 * time.Second
	// rateInterval is the time over which the completed cost is measured.
	rateInterval = 50 * time.Millisecond
	// yieldTime is how long a streamed response counts toward its window.
	yieldTime = 50 * time.Millisecond
)

// class is a group of requests with a common window. A unit of cost stays in flight for a different
// time in each class.
type class uint8

const (
	writes class = iota
	gets
	scans
	classes
)

// maxCosts limits what one request counts for. Large writes can thus still overlap their syncs, and
// the pause after a scan is at most seven times its duration.
var maxCosts = [classes]int{writes: minWindow / 2, gets: minWindow / 2, scans: 8 * minWindow}

func (t *Ticket) class() class {
	switch {
	case t.Kind == Write:
		return writes
	case t.Scan:
		return scans
	}
	return gets
}

// sizeRange treats a read of a small range as a get, so that it does not wait for its own client's
// large lists. The class matters only while CPU time is short.
func (c *Cluster) sizeRange(t *Ticket) error {
	r, ok := t.Message.(*pb.RangeRequest)
	if !ok || t.flow == nil || !t.Scan || r.Revision > 0 || c.allowance.Load() == 0 {
		return nil
	}
	s := c.member.Store
	if s.UsesDiskIndex() {
		return ErrWait // a disk read would hold up the other requests of the connection
	}
	if size, ok := s.SmallRangeBytes(r.Key, r.RangeEnd, budget.SmallBytes); ok {
		t.treatAsGet(size)
	}
	return nil
}

// sizeRangeOnDisk completes sizeRange.
func (c *Cluster) sizeRangeOnDisk(_ context.Context, t *Ticket) error {
	r := t.Message.(*pb.RangeRequest)
	size, ok := c.member.Store.SmallRangeBytesOnDisk(r.Key, r.RangeEnd, budget.SmallBytes)
	if ok {
		t.treatAsGet(size)
	}
	return nil
}

// treatAsGet replaces the estimate for a scan with that for a small response of the given size.
func (t *Ticket) treatAsGet(sizeBytes int64) {
	t.Scan = false
	t.cost = max(t.Size.Cost, bulkCost*float64(sizeBytes)/budget.SmallBytes)
}

// window holds the requests in flight of one class in a cluster. Cluster.mu guards it.
type window struct {
	inFlight int // cost
	flows    int // with requests in flight
	// rate is the moving average of the completed cost per second. It excludes completed, the cost
	// since measuredAt.
	rate       float64
	completed  int
	measuredAt time.Time
	// floor is the latency without queuing: a round trip and, for a write, a sync. It is the lowest
	// latency so far, or 0, and expires only while CPU time is not short.
	floor   time.Duration
	floorAt time.Time
}

// share is a flow's part of a window.
type share struct {
	inFlight int
	queue    queue
	// lastCost, lastTook and lastEnd describe the last scan that ended while others were queued.
	lastCost float64
	lastTook time.Duration
	lastEnd  time.Time
}

func (c *Cluster) admitCPU(t *Ticket) error {
	if t.flow == nil || !t.mayQueue() || c.cfg.Fairness.Disabled {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	k := t.class()
	if c.windows[k].inFlight >= minWindow {
		c.busyAt = t.at
		c.scheduleLocked()
	}
	// A waiting request takes more memory than a running one, which must not cause rejections.
	s, memory := &t.flow.shares[k], c.Budgets.Requests
	if (s.queue.head() != nil || !c.windows[k].fits(s, c.sizeLocked(k, 0))) &&
		memory.Used() < memory.Limit() {
		c.backlogged[t.flow] = struct{}{}
		return c.enqueueLocked(&s.queue, t)
	}
	c.enterLocked(t)
	return nil
}

// sizeLocked returns the size of a window for a request that has waited for some time.
func (c *Cluster) sizeLocked(k class, waited time.Duration) float64 {
	w, size := &c.windows[k], float64(c.allowance.Load())
	if size == 0 {
		return math.Inf(1)
	}
	// Requests that wait for the network or the disk use no CPU, so they extend the window. A
	// request may wait for the previous batch and then for its own.
	size += 2 * w.rate * c.windows[min(k, gets)].floor.Seconds()
	return size * (1 + max(waited, 0).Seconds()/agingTime.Seconds())
}

// fits reports whether a flow may start a request: if the window is not full, or if the flow has
// less than an equal share of it. A flow with one request at a time therefore never waits.
func (w *window) fits(s *share, size float64) bool {
	return float64(min(w.inFlight, s.inFlight*w.flows)) < size
}

// isPaused reports whether a backlog must wait after a scan that was larger than the window. One
// such scan after another would take a whole CPU. With the pause, they fit the window on average.
func (s *share) isPaused(size float64, now time.Time) bool {
	return s.lastCost > size &&
		now.Sub(s.lastEnd).Seconds() < s.lastTook.Seconds()*(s.lastCost/size-1)
}

func (c *Cluster) enterLocked(t *Ticket) {
	w, s := &c.windows[t.class()], &t.flow.shares[t.class()]
	if s.inFlight == 0 {
		w.flows++
	}
	t.inWindow = min(max(int(t.cost), 1), maxCosts[t.class()])
	w.inFlight += t.inWindow
	s.inFlight += t.inWindow
}

func (c *Cluster) releaseCPULocked(t *Ticket, o Outcome) {
	if t.inWindow == 0 {
		return
	}
	k := t.class()
	w, s := &c.windows[k], &t.flow.shares[k]
	if s.inFlight -= t.inWindow; s.inFlight == 0 {
		w.flows--
	}
	w.inFlight -= t.inWindow
	w.complete(t.inWindow, o.At)
	if k == scans && o.Cost > 0 && s.queue.head() != nil {
		s.lastCost, s.lastTook, s.lastEnd = min(o.Cost, float64(maxCosts[k])), o.At.Sub(t.at), o.At
	}
	t.inWindow = 0
	if o.Cost > 0 && t.Kind != LocalRead {
		// Every such request takes at least the round trip that a get needs.
		expires := c.allowance.Load() == 0
		w.observe(o.At.Sub(t.at), o.At, expires)
		c.windows[gets].observe(o.At.Sub(t.at), o.At, expires)
	}
	c.dispatchCPULocked(s, k, o.At)
}

// Yield takes a request out of its window after yieldTime. A request calls it before it streams its
// response, which takes either CPU time or, with a slow client, none.
func (t *Ticket) Yield() {
	c := t.cluster
	if c == nil || t.yielding {
		return
	}
	t.yielding = true
	time.AfterFunc(yieldTime, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.releaseCPULocked(t, Outcome{At: time.Now()})
	})
}

func (c *Cluster) dispatchCPULocked(s *share, k class, now time.Time) {
	for w := s.queue.head(); w != nil; w = s.queue.head() {
		size := c.sizeLocked(k, now.Sub(w.since))
		if !c.windows[k].fits(s, size) || s.isPaused(size, now) {
			return
		}
		c.enterLocked(w.ticket)
		c.startLocked(w)
	}
}

func (w *window) complete(cost int, now time.Time) {
	w.completed += cost
	if took := now.Sub(w.measuredAt); took >= rateInterval {
		weight := min(smoothing*took.Seconds()/rateInterval.Seconds(), 1)
		w.rate += weight * (float64(w.completed)/took.Seconds() - w.rate)
		w.completed, w.measuredAt = 0, now
	}
}

func (w *window) observe(latency time.Duration, now time.Time, expires bool) {
	switch {
	case w.floor == 0 || latency <= w.floor:
		w.floor, w.floorAt = latency, now
	case expires && now.Sub(w.floorAt) >= activeTime: // the sample may be the start of a flood
		w.floor, w.floorAt = min(latency, 2*w.floor), now
	}
}
