package admission

import (
	"context"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// sampleInterval is the interval at which the memory is measured.
	sampleInterval = 250 * time.Millisecond
	// leaseBytes estimates the memory of a lease.
	leaseBytes = 300
)

func (c *Controller) runSampler(ctx context.Context) { everySample(ctx, c.sample) }

// runMeter adds up a member's components. That can wait for the member's disk, so it is not part of
// runSampler.
func (c *Cluster) runMeter(ctx context.Context) {
	everySample(ctx, func() {
		used, _ := c.MemoryUse()
		c.componentBytes.Store(used)
	})
}

func everySample(ctx context.Context, f func()) {
	tick := wait.NewTicker(sampleInterval)
	defer tick.Stop()
	for {
		f()
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// sample measures the memory, and adjusts everything that depends on it.
func (c *Controller) sample() {
	c.membersMu.Lock()
	defer c.membersMu.Unlock()
	c.followBudgetLocked()
	if c.Limits().TotalBytes != 0 {
		before, used := c.Pressure(), c.usedMemoryLocked()
		if before >= Shrinking { // the next stage affects writes
			c.spareSmallClustersLocked(used)
		}
		c.logPressure(before, c.update(used), used)
		c.lendFreeMemory(used)
		c.resizeIndexesLocked()
		c.sampleLeasedKeysLocked()
	}
	c.resizeCachesLocked()
	now := time.Now()
	for m := range c.members {
		m.expireFlows(now)
	}
}

// followBudgetLocked applies a changed memory budget. What is in use beyond the new limits stays,
// and counts toward the pressure.
func (c *Controller) followBudgetLocked() {
	if c.cfg.Resized == nil {
		return
	}
	l, changed := c.cfg.Resized(c.Limits().TotalBytes)
	if !changed {
		return
	}
	c.resize(l)
	c.connections.setBase(l.Connections)
	c.streams.setBase(l.Streams)
	c.watchers.setBase(l.Watchers)
}

func (c *Controller) usedMemoryLocked() (bytes int64) {
	if c.cfg.ProcessMemory != nil {
		return c.cfg.ProcessMemory()
	}
	for m := range c.members {
		bytes += m.componentBytes.Load()
	}
	return bytes
}

// spareSmallClustersLocked exempts the writes of the clusters that hold less than half the
// memory of the largest. If the use still rises, that bound falls, and reaches 0 when no memory is
// left.
func (c *Controller) spareSmallClustersLocked(usedBytes int64) {
	sizes, largest := make(map[*Cluster]float64, len(c.members)), 0.0
	for m := range c.members {
		sizes[m] = float64(m.heldBytes())
		largest = max(largest, sizes[m])
	}
	usable := c.Limits().UsableBytes
	left := min(float64(usable-usedBytes)/float64(usable-Rejecting.Threshold(c.Limits())), 1)
	for m, size := range sizes {
		m.spared.Store(size < left*largest/2)
	}
}

// heldBytes estimates the memory that a cluster's data and clients hold. It requires a budget.
func (c *Cluster) heldBytes() int64 {
	s, b := c.member.Store, c.Budgets
	bytes := s.IndexBytes() + int64(s.LeaseCount())*leaseBytes +
		b.Requests.Held() + b.Bodies.Held() + b.Responses.Held()
	for _, p := range c.pools() {
		bytes += p.Usage(c.id).Used * (c.Limits().TotalBytes / (p.base.Load() * slotHeadroom))
	}
	return bytes
}

func (c *Controller) pools() []*Pool { return []*Pool{c.connections, c.streams, c.watchers} }

// lendFreeMemory lets requests and slots exceed their planned part of the budget while the memory
// is not needed otherwise. That requires a measurement that includes them.
func (c *Controller) lendFreeMemory(usedBytes int64) {
	if c.cfg.ProcessMemory == nil {
		return
	}
	most, total := Shrinking.Threshold(c.Limits()), float64(c.Limits().TotalBytes)
	free := max(most-usedBytes, 0)
	for _, p := range c.pools() {
		p.resize(float64(free)/total, float64(most)/total)
	}
	// A write is copied when it is decoded, proposed and applied.
	c.budgets.Requests.Extend(free / 4)
}

func (c *Controller) logPressure(before, now Pressure, usedBytes int64) {
	if now == before || max(now, before) < Throttling {
		return
	}
	log := c.cfg.Logger.With("memory-used", budget.FormatSize(usedBytes),
		"memory-budget", budget.FormatSize(c.Limits().TotalBytes))
	const advice = health.MemoryRemedy
	switch now {
	case Rejecting:
		log.Warn("memory budget exceeded; rejecting writes that add data", "advice", advice)
	case Throttling:
		log.Warn("memory budget nearly exhausted; delaying writes that add data", "advice", advice)
	default:
		log.Info("memory pressure ended; accepting writes without delay")
	}
}
