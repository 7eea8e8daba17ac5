package snapshotrate

import (
	"sync"
	"sync/atomic"
	"time"
)

// Signal is a kind of foreground operation. Each kind has its own baseline, so that a change in the
// mix of operations is not mistaken for a change in latency.
type Signal int

// The signals.
const (
	Write Signal = iota
	Read
	// LogSync also reflects the writes that clients send to other members.
	LogSync
	signalCount
)

const (
	// interval is the time between adjustments of the rate.
	interval = 200 * time.Millisecond
	// probeEvery is the number of intervals from one probe to the next.
	probeEvery = 15
	// transferGap is the pause in sending after which the next transfer starts from the minimum.
	transferGap = 5 * time.Second
	// Latency is unaffected up to half the baseline plus a slack above the baseline. The slack
	// keeps scheduling noise on very fast operations from slowing the transfer down. The mean of a
	// few operations is noisier, so those of one interval share at least totalSlack.
	minSlack   = 500 * time.Microsecond
	totalSlack = 20 * time.Millisecond
	// unmeasuredBaseline is assumed for a signal that no probe has seen.
	unmeasuredBaseline = time.Millisecond
	// maxRate keeps the rate finite while the network or a disk is the limit.
	maxRate = 4 << 30
)

// Controller adapts the rate. The zero value is ready for concurrent use.
type Controller struct {
	// observing is set during a transfer. At other times, Observe costs one atomic load.
	observing atomic.Bool

	mu        sync.Mutex
	lastSend  time.Time
	began     time.Time // start of the current interval
	intervals int       // completed intervals of the current transfer
	sentBytes int64     // in the current interval
	rate      int64     // bytes per second outside probes
	signals   [signalCount]latency
}

// latency holds the operations of one signal in the current interval.
type latency struct {
	sum      time.Duration
	count    int
	baseline time.Duration // mean in recent probes; 0 if unknown
}

// Observe records the duration of a foreground operation that ended at now.
func (c *Controller) Observe(now time.Time, signal Signal, took time.Duration) {
	if !c.observing.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.lastSend) > transferGap {
		c.observing.Store(false)
		return
	}
	c.signals[signal].sum += took
	c.signals[signal].count++
}

// Observing reports whether Observe has any effect.
func (c *Controller) Observing() bool { return c.observing.Load() }

// Rate returns the rate, in bytes per second, for a chunk of the given size that is about to be
// sent. The result is at least minRate.
func (c *Controller) Rate(now time.Time, chunkBytes, minRate int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.lastSend) > transferGap {
		c.began, c.intervals, c.sentBytes, c.rate = now, 0, 0, minRate
		c.signals = [signalCount]latency{}
	} else if elapsed := now.Sub(c.began); elapsed >= interval {
		c.endIntervalLocked(elapsed)
		c.began, c.sentBytes, c.rate = now, 0, max(c.rate, minRate)
	}
	c.observing.Store(true)
	c.lastSend = now
	c.sentBytes += chunkBytes
	if c.probingLocked() {
		return minRate
	}
	return max(c.rate, minRate)
}

func (c *Controller) probingLocked() bool { return c.intervals%probeEvery == 0 }

func (c *Controller) endIntervalLocked(elapsed time.Duration) {
	idle, slowed := true, false
	for i := range c.signals {
		l := &c.signals[i]
		if l.count > 0 {
			idle = false
			slowed = l.endInterval(c.probingLocked()) || slowed
		}
	}
	// Adjust the rate that was achieved. Halving a limit that is not reached would have no effect.
	achieved := min(int64(float64(c.sentBytes)/elapsed.Seconds()), c.rate)
	switch {
	case idle:
		c.rate = max(c.rate, 4*achieved)
	case slowed:
		c.rate = achieved / 2
	default:
		c.rate = max(c.rate, achieved+achieved/2)
	}
	c.rate = min(c.rate, maxRate)
	c.intervals++
}

// endInterval reports whether the mean latency was too far above the baseline. A probe updates the
// baseline instead.
func (l *latency) endInterval(probe bool) (slowed bool) {
	mean := l.sum / time.Duration(l.count)
	slack := max(minSlack, totalSlack/time.Duration(l.count))
	l.sum, l.count = 0, 0
	switch {
	case !probe && l.baseline == 0:
		return mean > unmeasuredBaseline+unmeasuredBaseline/2+slack
	case !probe:
		return mean > l.baseline+l.baseline/2+slack
	case l.baseline == 0 || mean < l.baseline:
		l.baseline = mean
	default: // rise slowly, because a probe can include the backlog of the interval before it
		l.baseline += (mean - l.baseline) / 4
	}
	return false
}
