package admission

import (
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/util/fdlimit"
)

// reportedDelay is the total time for which a client must have had delayed requests to be reported.
const reportedDelay = time.Second

// delay describes the waits of a client since it was last free of them for activeTime.
type delay struct {
	shortage string
	until    time.Time     // end of the latest wait
	total    time.Duration // overlapping waits count once
}

// noteDelay records a wait that has ended at t.at.
func (c *Cluster) noteDelay(t *Ticket, shortage string, since time.Time) {
	// A lone client that saturates the member is not delayed for the sake of another.
	if t.flow == nil || (shortage == cpuShort || shortage == proposalsFull) && !c.shared.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	d := &t.flow.delay
	if since.Sub(d.until) >= activeTime {
		d.total = 0
	}
	if t.at.After(d.until) {
		*d = delay{shortage, t.at, d.total + min(t.at.Sub(since), t.at.Sub(d.until))}
	}
	if d.total >= reportedDelay && c.delayWarning.isDue() {
		c.member.Logger.Warn("delaying a client's requests", "client", t.principal.String(),
			"reason", shortage)
	}
}

// Observe returns the shortages that affect the cluster's clients.
func (c *Cluster) Observe() (all []health.Observation) {
	if c.writePressure() == Rejecting {
		all = append(all, health.Observation{Code: health.MemoryExceeded})
	}
	if c.streams.Usage(c.id).Exhausted {
		all = append(all, health.Observation{Code: health.StreamsExhausted})
	}
	if limit := c.member.MaxLeases; limit > 0 && c.member.Store.LeaseCount() >= limit {
		all = append(all, health.Observation{Code: health.LeasesExhausted})
	}
	if who, shortage := c.mostDelayed(); shortage != "" {
		if c.member.Store.Auth().Enabled() { // every user can see the findings
			who = "a user"
		}
		all = append(all,
			health.Observation{Code: health.ClientThrottled, Detail: who + ", because " + shortage})
	}
	return all
}

// mostDelayed returns the client that is being delayed the most, and the reason, or "".
func (c *Cluster) mostDelayed() (who, shortage string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	longest, now := reportedDelay, time.Now()
	for _, f := range c.flows {
		if d := f.delay; d.total >= longest && now.Sub(d.until) < activeTime {
			who, shortage, longest = f.client.String(), d.shortage, d.total
		}
	}
	return who, shortage
}

// Stats holds the counters and gauges of one cluster.
type Stats struct {
	// Delayed counts the requests that were queued, Rejected those that a queue did not admit, and
	// Queued those that are waiting.
	Delayed, Rejected uint64
	Queued            int
	// Share is the cost per second that each client gets while requests wait for CPU time, or 0.
	Share float64
	// DelayedWrites and RejectedWrites count the effects of memory pressure.
	DelayedWrites, RejectedWrites uint64
	RefusedLeases                 uint64
	Streams, Watchers             Usage
}

// Stats returns the current values.
func (c *Cluster) Stats() Stats {
	c.mu.Lock()
	s := c.stats
	for _, w := range c.windows {
		if c.allowance.Load() > 0 && len(c.backlogged) > 0 && w.inFlight > 0 {
			s.Share += w.rate / float64(len(c.backlogged))
		}
	}
	c.mu.Unlock()
	s.DelayedWrites, s.RejectedWrites = c.delayedWrites.Load(), c.rejectedWrites.Load()
	s.Streams, s.Watchers = c.streams.Usage(c.id), c.watchers.Usage(c.id)
	return s
}

// MemoryComponent is a part of a member's memory use.
type MemoryComponent struct {
	Name  string
	Bytes int64
}

// MemoryUse returns the memory that counts toward the budget, and the member's components. The
// component "other" is reported only if Config.ProcessMemory is set.
func (c *Cluster) MemoryUse() (usedBytes int64, components []MemoryComponent) {
	db, b := c.member.Store.MemoryUse(), c.Budgets
	components = []MemoryComponent{
		{"index", db.Index}, {"value_cache", db.ValueCache}, {"block_cache", db.BlockCache},
		{"memtables", db.MemTables}, {"watch_cache", int64(c.member.Hub.RingBytes())},
		{"requests", b.Requests.Held() + b.Bodies.Held()}, {"responses", b.Responses.Held()},
	}
	for _, part := range components {
		usedBytes += part.Bytes
	}
	if c.cfg.ProcessMemory == nil {
		return usedBytes, components
	}
	measured := c.cfg.ProcessMemory()
	return measured, append(components, MemoryComponent{"other", max(measured-usedBytes, 0)})
}

// Capacity is what a process has left for further clusters.
type Capacity struct {
	// MemoryBytes is the budget, or 0 if there is none. FreeMemoryBytes is what is left before
	// writes are delayed. The memory of requests in flight and of grown caches counts as free.
	MemoryBytes, FreeMemoryBytes int64
	// Files is the number of open files at which clients are refused, or 0 if FreeFiles is unknown.
	Files, FreeFiles int64
}

// Capacity measures what is left. It is too slow to call for each request.
func (c *Controller) Capacity() Capacity {
	left := Capacity{MemoryBytes: c.Limits().TotalBytes}
	usable, limited := fdlimit.Usable()
	if used, ok := fdlimit.Used(); ok && limited {
		left.Files, left.FreeFiles = int64(usable), int64(max(usable-used, 0))
	}
	if left.MemoryBytes == 0 {
		return left
	}
	c.membersMu.Lock()
	defer c.membersMu.Unlock()
	used := c.usedMemoryLocked() - c.budgets.used()
	for m := range c.members {
		used -= m.caches.grownBytes()
	}
	left.FreeMemoryBytes = max(Throttling.Threshold(c.Limits())-max(used, 0), 0)
	return left
}
