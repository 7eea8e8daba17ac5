package admission

import (
	"container/heap"
	"context"
	"fmt"
	"maps"
	"time"
)

// bulkCost is the cost above which a request is queued apart from its connection's small requests.
const bulkCost = 16

var errOverloaded = fmt.Errorf("%w: the request did not start in time, because this client "+
	"overloads the member; send fewer requests at once", ErrThrottled)

// lane is a sequence of requests that leave a queue in order of arrival.
type lane struct {
	Principal
	bulk bool
}

func (t *Ticket) lane() lane { return lane{t.principal, t.class() == scans || t.cost > bulkCost} }

// queue holds waiting requests in the order of start-time fair queuing (Goyal, Vin and Cheng,
// SIGCOMM 1996). Backlogged lanes get an equal cost, and a lane that has been idle goes first, so a
// heartbeat overtakes its own application's import. Cluster.mu guards it. The zero value is empty.
type queue struct {
	waiters waiters
	// now is the virtual time, in units of cost. ends holds the virtual time at which the last
	// request of each recent lane ends.
	now      float64
	ends     map[lane]float64
	arrivals uint64
}

// waiter is a request in a queue.
type waiter struct {
	ticket  *Ticket
	queue   *queue // nil once the request has left it
	index   int
	start   float64 // virtual time
	arrival uint64
	since   time.Time
	ready   chan struct{} // closed when the request is admitted
}

// head returns the next request, or nil.
func (q *queue) head() *waiter {
	if len(q.waiters) == 0 {
		return nil
	}
	return q.waiters[0]
}

// enqueueLocked adds a request to q and returns ErrWait.
func (c *Cluster) enqueueLocked(q *queue, t *Ticket) error {
	if q.ends == nil {
		q.now, q.ends = 1, map[lane]float64{}
	}
	if q.arrivals++; q.arrivals%maxFlows == 0 {
		maps.DeleteFunc(q.ends, func(_ lane, end float64) bool { return end < q.now-1 })
	}
	if t.waiter == nil {
		c.stats.Delayed++
	}
	l := t.lane()
	t.waiter = &waiter{
		ticket: t, queue: q, start: max(q.now-1, q.ends[l]), arrival: q.arrivals, since: t.at,
		ready: make(chan struct{}),
	}
	q.ends[l] = t.waiter.start + t.cost
	heap.Push(&q.waiters, t.waiter)
	c.stats.Queued++
	return ErrWait
}

// startLocked admits the head of a queue.
func (c *Cluster) startLocked(w *waiter) {
	// The time always advances, so that a series of new lanes cannot starve an old one.
	q := w.queue
	q.now = max(q.now+w.ticket.cost/float64(len(q.waiters)), w.start)
	c.removeLocked(w)
	close(w.ready)
}

// abandonLocked removes a request from its queue, if it is in one.
func (c *Cluster) abandonLocked(t *Ticket) {
	if t.waiter != nil && t.waiter.queue != nil {
		t.waiter.queue.ends[t.lane()] -= t.cost // a retry must not wait for this request too
		c.removeLocked(t.waiter)
		c.stats.Rejected++
	}
}

func (c *Cluster) removeLocked(w *waiter) {
	if heap.Remove(&w.queue.waiters, w.index); w.queue.head() == nil {
		*w.queue = queue{}
	}
	w.queue = nil
	c.stats.Queued--
}

// awaitTurn blocks until a queued request is admitted or ctx is done.
func (c *Cluster) awaitTurn(ctx context.Context, t *Ticket) error {
	select {
	case <-t.waiter.ready:
		return nil
	case <-ctx.Done():
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.abandonLocked(t)
	return errOverloaded
}

// waiters implements heap.Interface.
type waiters []*waiter

func (h waiters) Len() int { return len(h) }

func (h waiters) Less(i, j int) bool {
	a, b := h[i], h[j]
	return a.start < b.start || a.start == b.start && a.arrival < b.arrival
}

func (h waiters) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *waiters) Push(w any) {
	w.(*waiter).index = len(*h)
	*h = append(*h, w.(*waiter))
}

func (h *waiters) Pop() any {
	last := len(*h) - 1
	w := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return w
}
