package admission

import (
	"context"
	"maps"
	"math/bits"
	"runtime"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// tickInterval is the interval at which the scheduling delay is measured.
	tickInterval = 5 * time.Millisecond
	// maxSchedulingDelay is the longest that a goroutine waits for a CPU if CPU time is not short.
	// Timers alone account for up to 2 ms.
	maxSchedulingDelay = 3 * time.Millisecond
	// A process that uses less than minCores is not the cause of a delay, so holding back its
	// clients would not help.
	minCores = 0.2
	// The allowance halves after a longer delay, and otherwise grows by 1/allowanceGrowth. Above
	// maxAllowance, the windows are lifted.
	allowanceGrowth = 32
	maxAllowance    = 256 * minWindow
	// peerInterval is how often a busy process with one client looks for clients on its peers.
	peerInterval = 500 * time.Millisecond
	// renewalsID stands for all lease renewals in the list of active clients.
	renewalsID = 1
)

// runScheduler calls tick while any cluster is busy. Its own lateness is the scheduling delay,
// which includes the waits in the kernel, under a container's CPU limit, and in the Go scheduler.
func (c *Controller) runScheduler(ctx context.Context) {
	var own cpuMeter
	for busy := c.tick(time.Now(), 0); ; {
		if !busy {
			select {
			case <-c.wake:
				own = cpuMeter{}
				c.isContended(time.Now()) // query the peers during the first measurement
			case <-ctx.Done():
				return
			}
		}
		began, before := time.Now(), cpuTime()
		if !wait.For(ctx, tickInterval) {
			return
		}
		runtime.Gosched() // a timer's goroutine runs ahead of those that are already waiting
		now := time.Now()
		busy = c.tick(now, own.delay(now.Sub(began), cpuTime()-before))
	}
}

// cpuMeter holds the decaying sums of the recent ticks' durations and CPU times, in seconds.
type cpuMeter struct{ elapsed, used float64 }

// delay adds a tick. It returns how late the tick was, or 0 if other programs are the cause.
func (m *cpuMeter) delay(elapsed, used time.Duration) time.Duration {
	const kept = 1 - smoothing/4
	m.elapsed, m.used = kept*m.elapsed+elapsed.Seconds(), kept*m.used+used.Seconds()
	if m.used < minCores*m.elapsed {
		return 0
	}
	return elapsed - tickInterval
}

// tick adjusts the allowance to a scheduling delay, and starts the queued requests that fit. It
// reports whether it must be called again.
func (c *Controller) tick(now time.Time, delay time.Duration) bool {
	c.mu.Lock()
	clusters := slices.Collect(maps.Keys(c.scheduled))
	c.mu.Unlock()
	if c.lateTicks <<= 1; delay > maxSchedulingDelay {
		c.lateTicks |= 1
	}
	if len(clusters) > 0 && c.isContended(now) {
		c.allowance.Store(nextAllowance(c.allowance.Load(), c.lateTicks))
	} else {
		c.lateTicks = 0
		c.allowance.Store(0)
	}
	for _, cluster := range clusters {
		cluster.dispatch(now)
	}
	return len(clusters) > 0
}

// nextAllowance returns the cost that each window may have waiting for a CPU, or 0 for no limit.
// lateTicks has a bit for each recent tick that was late. A single stall starts no limit.
func nextAllowance(allowance int64, lateTicks uint8) int64 {
	switch late := lateTicks&1 != 0; {
	case late && (allowance > 0 || bits.OnesCount8(lateTicks) > 1):
		return max(allowance/2, minWindow)
	case allowance >= maxAllowance:
		return 0
	}
	return allowance + allowance/allowanceGrowth
}

// scheduleLocked includes the cluster in the following ticks.
func (c *Cluster) scheduleLocked() {
	if !c.isScheduled {
		c.isScheduled = true
		c.setScheduled(c, true)
		wait.Signal(c.wake)
	}
}

func (c *Controller) setScheduled(cluster *Cluster, scheduled bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if delete(c.scheduled, cluster); scheduled {
		c.scheduled[cluster] = struct{}{}
	}
}

// dispatch starts the queued requests that fit because time has passed.
func (c *Cluster) dispatch(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for f := range c.backlogged {
		c.dispatchRateLocked(f, now)
		queued := f.bucket.queue.head() != nil
		for k := range classes {
			c.dispatchCPULocked(&f.shares[k], k, now)
			queued = queued || f.shares[k].queue.head() != nil
		}
		if !queued {
			delete(c.backlogged, f)
		}
	}
	if len(c.backlogged) == 0 && now.Sub(c.busyAt) >= peerInterval {
		c.isScheduled = false
		c.setScheduled(c, false)
	}
}

// activeClients holds the most recent clients, newest first. Two and renewalsID suffice to show
// that a client is not alone.
type activeClients [3]struct {
	id uint64
	at time.Time
}

func (c *Controller) noteActive(clients *activeClients, id uint64, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := 0
	for old < len(clients)-1 && clients[old].id != id {
		old++
	}
	copy(clients[1:], clients[:old])
	clients[0].id, clients[0].at = id, now
}

func (a *activeClients) appendTo(ids []uint64, now time.Time) []uint64 {
	for _, client := range a {
		if now.Sub(client.at) < activeTime && !slices.Contains(ids, client.id) {
			ids = append(ids, client.id)
		}
	}
	return ids
}

// isContended reports whether more than one client is active.
func (c *Controller) isContended(now time.Time) bool {
	return !c.cfg.Fairness.Disabled && len(c.activeIDs(now)) > 1
}

// activeIDs returns a few active clients. A flood at one member also delays the clients of the
// others, so it has the peers queried unless several local clients are active.
func (c *Controller) activeIDs(now time.Time) []uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	// Look ahead, so that the response arrives before a local client becomes inactive.
	ids := c.local.appendTo(make([]uint64, 0, 2*len(c.local)), now.Add(activeTime/2))
	if countClients(ids) < 2 && now.Sub(c.queriedAt) >= peerInterval {
		c.queriedAt = now
		wait.Signal(c.queryPeers)
	}
	ids = c.remote.appendTo(c.local.appendTo(ids, now), now)
	c.shared.Store(countClients(ids) > 1)
	return ids
}

func countClients(ids []uint64) int {
	if slices.Contains(ids, renewalsID) {
		return len(ids) - 1
	}
	return len(ids)
}

// ActiveClients returns the IDs of a few recent clients of this process, for its peers.
func (c *Controller) ActiveClients() []uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.local.appendTo(nil, time.Now())
}

// RunPeerQueries calls query whenever the controller requires the ActiveClients of the other
// machines, until ctx is done. Only the root's member calls it.
func (c *Controller) RunPeerQueries(ctx context.Context, query func() []uint64) {
	for {
		select {
		case <-c.queryPeers:
			for _, id := range query() {
				c.noteActive(&c.remote, id, time.Now())
			}
		case <-ctx.Done():
			return
		}
	}
}
