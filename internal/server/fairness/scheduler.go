package fairness

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"
)

// ErrThrottled is returned, possibly wrapped, for a request that was rejected before it started.
var ErrThrottled = errors.New("too many requests")

var (
	errOverShare = fmt.Errorf("%w: this client exceeds its fair share of an overloaded cluster; "+
		"retry with backoff", ErrThrottled)
	errOverLimit = fmt.Errorf("%w: this client exceeds its limit in --user-rate-limits; retry "+
		"with backoff", ErrThrottled)
)

const (
	// TickInterval is how often Tick must be called. Queued requests start in bursts at this
	// interval, so that they share a Raft entry and an fsync.
	TickInterval = 10 * time.Millisecond
	// Below a share of smallShare, the bursts would be too small, so Run uses slowTickInterval.
	smallShare       = 3000
	slowTickInterval = 25 * time.Millisecond
	// maxHostFlows limits a cluster's flows of unauthenticated clients, and maxFlows all of its
	// flows. The requests of further clients are admitted unmeasured until a flow expires after
	// flowTTL. Users who have their own rate limit always get a flow.
	maxHostFlows = 2048
	maxFlows     = 4096
	flowTTL      = 2 * time.Second
	// maxQueuedBytes limits the memory of a flow's queued requests, each of which counts
	// waiterBytes in addition to its size. All flows of a cluster may use twice as much. A flow
	// can always queue one request.
	maxQueuedBytes = 16 << 20
	waiterBytes    = 8 << 10
	// maxWait limits the time that a request spends in a queue.
	maxWait = 4 * time.Second
	// limitBurst and shareBurst are the sizes of a token bucket under a rate limit and under the
	// share, and maxDebt limits the wait after an expensive request under the share. All are times
	// at the flow's rate.
	limitBurst = time.Second
	shareBurst = 3 * TickInterval
	maxDebt    = 3 * time.Second
	// maxLimitDebt replaces maxDebt under a rate limit, except for requests that are never queued.
	// The cost that is known in advance is always paid in full.
	maxLimitDebt = time.Minute
)

// Config configures a Scheduler.
type Config struct {
	// Disabled turns off fair sharing. Rate limits still apply.
	Disabled bool
	// Limits maps user names to their maximum cost per second, where 0 means no limit.
	// DefaultLimit applies to all other flows.
	Limits       map[string]float64
	DefaultLimit float64
	// Overlap, if set, reports whether two different clusters have a machine in common. Otherwise
	// all clusters do. It must not block.
	Overlap func(a, b uint64) bool
}

// Key identifies a flow of a cluster: by User if it is set, otherwise by Addr and API.
type Key struct {
	// Cluster is the ID of a logical cluster, or 0.
	Cluster uint64
	User    string
	Addr    netip.AddrPort
	API     uint8
}

// Class groups requests that have the same latency on an idle cluster.
type Class uint8

// The classes. A Renewal is never queued, and a slow one counts as overload in any flow.
const (
	Write Class = iota
	Read
	LocalRead
	Renewal
	classes
)

// Request describes a request to Admit.
type Request struct {
	Class Class
	// Cost is the part of the cost that is known in advance, and Bytes the size of the request.
	Cost  float64
	Bytes int
	// Scan is set for a request on a key range, whose cost is known only afterward.
	Scan bool
	// Exempt is set for a request that is charged to its flow but never queued.
	Exempt bool
}

func (r Request) isNeverQueued() bool { return r.Exempt || r.Class == Renewal }

// Ticket represents a request from Admit until Done. It must not be copied after Admit.
type Ticket struct {
	flow    *flow // nil if the request is not measured
	request Request
	charged float64
	started time.Duration // when the request was admitted, or queued
	waiter  *waiter       // nil if the request was never queued
}

// waiter is the state of a request that was queued.
type waiter struct {
	element *list.Element // nil once the request has left the queue
	ready   chan struct{} // closed when it leaves
	err     error         // why it was rejected; nil if it was admitted
}

// Queued reports whether the request must call Wait before it starts.
func (t *Ticket) Queued() bool { return t.waiter != nil }

// Latency returns the time since the request was admitted. ok is false if that does not reflect the
// member's load, because the request is a scan, was queued or is not measured. Call it before Done.
func (t *Ticket) Latency(now time.Duration) (took time.Duration, ok bool) {
	return now - t.started, t.flow != nil && !t.request.Scan && !t.Queued()
}

// flow is the state of one user or host.
type flow struct {
	key     Key
	cluster *cluster
	limit   float64 // 0 if there is none
	usage

	// tokens is the cost that the flow may start as of refilled. It is negative after an expensive
	// request, and is meaningful only while the flow has a rate.
	tokens   float64
	refilled time.Duration
	// heavy is set while the share applies to the flow. heldUntil is the time until which the flow
	// counts as queued.
	heavy     bool
	heldUntil time.Duration

	// queues holds the *Ticket of waiting requests: first those on single keys, then the scans, so
	// that a flow's cheap requests do not wait behind its own scans. scanLead is the cost by which
	// the scans are ahead.
	queues      [2]list.List
	queuedBytes int
	scanLead    float64

	inFlight      int
	scansInFlight float64 // estimated cost
	scanCost      float64 // estimated cost of the next scan
	scanned       bool    // scanCost is based on a measurement
}

func (f *flow) queued() int { return f.queues[0].Len() + f.queues[1].Len() }

// hasRepaid reports whether the flow's rate limit, if any, has paid for its past requests.
func (f *flow) hasRepaid(now time.Duration) bool {
	return f.limit == 0 || f.tokens+f.limit*(now-f.refilled).Seconds() >= 0
}

// Stats holds the counters and gauges of one cluster.
type Stats struct {
	// Delayed and Rejected count the requests that were queued and that were rejected.
	Delayed, Rejected uint64
	// Queued is the number of waiting requests.
	Queued int
	// Share is the cost per second to which heavy flows are limited, or 0.
	Share float64
}

// Scheduler admits or delays the requests of the members in one process. It is safe for concurrent
// use. Times are readings of Clock.
type Scheduler struct {
	cfg     Config
	created time.Time
	wake    chan struct{} // signals Run that there is a flow
	running chan struct{} // full while a call of Run is active
	reports chan Report

	mu         sync.Mutex // guards the fields below, all flows and all tickets
	flows      map[Key]*flow
	backlogged map[*flow]struct{} // flows with queued requests
	clusters   map[uint64]*cluster
	controller
}

// New returns a Scheduler.
func New(cfg Config) *Scheduler {
	return &Scheduler{
		cfg: cfg, created: time.Now(), wake: make(chan struct{}, 1),
		running: make(chan struct{}, 1), reports: make(chan Report, 1), flows: make(map[Key]*flow),
		backlogged: make(map[*flow]struct{}), clusters: make(map[uint64]*cluster),
	}
}

// Clock converts a result of time.Now to the Scheduler's time.
func (s *Scheduler) Clock(now time.Time) time.Duration { return now.Sub(s.created) }

// Admit starts or queues a request without blocking. Unless it returns an error, Done must follow.
func (s *Scheduler) Admit(now time.Duration, key Key, r Request, t *Ticket) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.flowLocked(now, key)
	*t = Ticket{flow: f, request: r, started: now}
	switch {
	case f == nil:
		return nil
	case r.isNeverQueued(),
		f.queues[queueOf(r)].Len() == 0 && s.mayStartLocked(now, f, r):
		s.startLocked(now, t)
		return nil
	}
	size := r.Bytes + waiterBytes
	f.heldUntil = now + holdTime
	if f.queuedBytes > 0 &&
		(f.queuedBytes+size > maxQueuedBytes || f.cluster.queuedBytes+size > 2*maxQueuedBytes) {
		t.flow = nil
		f.cluster.stats.Rejected++
		return s.reasonLocked(f)
	}
	t.waiter = &waiter{element: f.queues[queueOf(r)].PushBack(t), ready: make(chan struct{})}
	f.queuedBytes += size
	f.cluster.queuedBytes += size
	s.backlogged[f] = struct{}{}
	f.cluster.stats.Delayed++
	f.cluster.stats.Queued++
	return nil
}

// Wait blocks until a queued request may start. It returns an error that wraps ErrThrottled if the
// request was rejected or ctx is done first.
func (s *Scheduler) Wait(ctx context.Context, t *Ticket) error {
	select {
	case <-t.waiter.ready:
	case <-ctx.Done():
		s.mu.Lock()
		defer s.mu.Unlock()
		if t.waiter.element != nil {
			s.rejectLocked(t)
		}
	}
	return t.waiter.err
}

// Outcome describes a finished request.
type Outcome struct {
	// Cost is the actual cost, or 0 if it is not known.
	Cost float64
	// Served is set if the request succeeded and its latency does not depend on the client.
	Served bool
	// Overloaded is set if the member rejected the request because a queue was full.
	Overloaded bool
}

// Done ends a request, which may still be queued. Further calls do nothing.
func (s *Scheduler) Done(now time.Duration, t *Ticket, o Outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.waiter != nil && t.waiter.element != nil {
		s.rejectLocked(t)
	}
	f := t.flow
	if f == nil {
		return
	}
	t.flow = nil
	f.inFlight--
	measured := o.Cost > 0
	if !measured {
		o.Cost = t.charged
	}
	s.chargeLocked(f, t.request, o.Cost-t.charged)
	s.observe(f, t.request.Class, now-t.started, o)
	if t.request.Scan {
		f.scansInFlight -= t.charged
		if measured {
			f.scanCost = max(o.Cost, (3*f.scanCost+o.Cost)/4)
			if !f.scanned {
				f.scanCost, f.scanned = o.Cost, true
			}
		}
		if f.queued() > 0 && s.rateLocked(f) == 0 {
			s.dispatchLocked(now, f)
		}
	}
}

// Tick starts queued requests, and periodically adjusts the share. late is how much later than
// planned it is called. It returns a Report if the other members must receive one.
func (s *Scheduler) Tick(now, late time.Duration) (report Report, send bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.late = max(s.late, late)
	if now-s.adjusted >= period {
		report, send = s.adjustLocked(now)
	}
	for f := range s.backlogged {
		s.dispatchLocked(now, f)
	}
	return report, send
}

// Stats returns the current counters of a Key.Cluster.
func (s *Scheduler) Stats(cluster uint64) (stats Stats) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.clusters[cluster]; c != nil {
		stats = c.stats
	}
	stats.Share = s.share
	return stats
}

// Reports yields the Reports for the other members. Run drops those that are not received in time.
func (s *Scheduler) Reports() <-chan Report { return s.reports }

// Run calls Tick until ctx is done. Every member that uses the Scheduler calls Run. One call is
// active at a time, so members can start and stop in any order.
func (s *Scheduler) Run(ctx context.Context) {
	select {
	case s.running <- struct{}{}:
		defer func() { <-s.running }()
	case <-ctx.Done():
		return
	}
	timer := time.NewTimer(period)
	defer timer.Stop()
	for {
		interval := s.nextTick()
		wake := s.wake
		if interval > 0 {
			wake = nil
			timer.Reset(interval)
		}
		due := s.Clock(time.Now()) + interval
		select {
		case <-timer.C:
			at := s.Clock(time.Now())
			if report, ok := s.Tick(at, at-due); ok && len(s.reports) == 0 {
				s.reports <- report // only the active Run sends
			}
		case <-wake:
		case <-ctx.Done():
			return
		}
	}
}

// nextTick returns the time until Tick has work to do, or 0 if there are no flows. The longer
// interval spares a lightly loaded member most wake-ups.
func (s *Scheduler) nextTick() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.share > 0 && s.share < smallShare:
		return slowTickInterval
	case len(s.backlogged) > 0 || s.share > 0:
		return TickInterval
	case len(s.flows) > 0:
		return period
	}
	return 0
}

// flowLocked returns the flow of a key, or nil if its requests need not or cannot be measured.
func (s *Scheduler) flowLocked(now time.Duration, key Key) *flow {
	if f := s.flows[key]; f != nil {
		return f
	}
	limit, own := s.cfg.Limits[key.User]
	if !own {
		limit = s.cfg.DefaultLimit
	}
	c := s.clusterLocked(key.Cluster)
	full := c.flows >= maxFlows || key.User == "" && c.flows >= maxHostFlows
	if full && !own || s.cfg.Disabled && limit == 0 {
		return nil
	}
	if len(s.flows) == 0 {
		s.adjusted = now
		select {
		case s.wake <- struct{}{}:
		default:
		}
	}
	f := &flow{
		key: key, cluster: c, limit: limit, tokens: limit * limitBurst.Seconds(), refilled: now,
		scanCost: firstScanCost, usage: usage{born: now, active: now},
	}
	s.flows[key] = f
	c.flows++
	return f
}

// rateLocked returns the cost per second to which f is limited, or 0.
func (s *Scheduler) rateLocked(f *flow) float64 {
	if f.heavy && (f.limit == 0 || s.shareOf(f) < f.limit) {
		return s.shareOf(f)
	}
	return f.limit
}

func (s *Scheduler) mayStartLocked(now time.Duration, f *flow, r Request) bool {
	if s.holdsLocked(now, f, r) {
		return false
	}
	rate := s.rateLocked(f)
	if rate == 0 {
		return true
	}
	burst := limitBurst
	if rate != f.limit {
		burst = shareBurst
	}
	f.tokens = min(f.tokens+rate*max(now-f.refilled, 0).Seconds(), rate*burst.Seconds())
	f.refilled = max(f.refilled, now)
	return f.tokens > 0
}

func (s *Scheduler) startLocked(now time.Duration, t *Ticket) {
	f := t.flow
	t.started, t.charged = now, t.request.Cost
	if t.request.Scan {
		t.charged = max(t.charged, f.scanCost)
		f.scansInFlight += t.charged
	} else {
		f.keyCost += t.charged
	}
	f.inFlight++
	f.requests++
	s.chargeLocked(f, t.request, t.charged)
}

// chargeLocked adds to the cost of a flow. A negative cost refunds an estimate that was too high.
func (s *Scheduler) chargeLocked(f *flow, r Request, cost float64) {
	f.cost += max(cost, 0) // a refund must not hide the load of the current period
	rate := s.rateLocked(f)
	if rate == 0 {
		return
	}
	debt := rate * maxDebt.Seconds()
	if rate == f.limit && !r.isNeverQueued() {
		debt = max(rate*maxLimitDebt.Seconds(), r.Cost)
	}
	f.tokens = max(f.tokens-cost, min(f.tokens, -debt))
}

// dispatchLocked starts the queued requests of f that fit, and rejects those that waited too long.
func (s *Scheduler) dispatchLocked(now time.Duration, f *flow) {
	f.heldUntil = now + holdTime
	for i := range f.queues {
		for t := f.head(i); t != nil && now-t.started >= maxWait; t = f.head(i) {
			s.rejectLocked(t)
		}
	}
	for {
		t, other := f.head(0), f.head(1)
		if t == nil || other != nil && f.scanLead <= 0 {
			t, other = other, t
		}
		if t != nil && !s.mayStartLocked(now, f, t.request) {
			if t = other; t != nil && !s.mayStartLocked(now, f, t.request) {
				return
			}
		}
		if t == nil {
			return
		}
		s.startLocked(now, t)
		switch {
		case other == nil:
			f.scanLead = 0
		case t.request.Scan:
			f.scanLead += t.charged
		default:
			f.scanLead = max(f.scanLead-t.charged, 0)
		}
		s.dequeueLocked(t)
	}
}

func (s *Scheduler) rejectLocked(t *Ticket) {
	t.waiter.err = s.reasonLocked(t.flow)
	t.flow.cluster.stats.Rejected++
	s.dequeueLocked(t)
	t.flow = nil
}

func (s *Scheduler) dequeueLocked(t *Ticket) {
	f, size := t.flow, t.request.Bytes+waiterBytes
	f.queues[queueOf(t.request)].Remove(t.waiter.element)
	t.waiter.element = nil
	f.queuedBytes -= size
	f.cluster.queuedBytes -= size
	f.cluster.stats.Queued--
	if f.queued() == 0 {
		delete(s.backlogged, f)
	}
	close(t.waiter.ready)
}

func (s *Scheduler) reasonLocked(f *flow) error {
	if f.limit > 0 && s.rateLocked(f) == f.limit {
		return errOverLimit
	}
	return errOverShare
}

func (f *flow) head(queue int) *Ticket {
	if e := f.queues[queue].Front(); e != nil {
		return e.Value.(*Ticket)
	}
	return nil
}

func queueOf(r Request) int {
	if r.Scan {
		return 1
	}
	return 0
}
