package space

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// maxCompactInterval is the longest interval between periodic compactions, and compactionSteps
	// the number of revision samples per interval. Both match etcd.
	maxCompactInterval = time.Hour
	compactionSteps    = 10
	// compactRevisionsEvery is the interval of revision-based compactions, as in etcd.
	compactRevisionsEvery = 5 * time.Minute
	// minCompactionStep is the minimum sampling interval.
	minCompactionStep = time.Millisecond
)

// Compactor decides when to compact, and to which revision. It is not safe for concurrent use. Only
// Run reads the clock; the other methods take the time as an argument.
type Compactor struct {
	// Period and Revisions set the retention, by age or by number of revisions. Exactly one must be
	// set.
	Period    time.Duration
	Revisions int64

	// samples holds one revision per step, oldest first. As in etcd, once it is full the first
	// sample is one step older than Period.
	samples []int64
	last    int64 // last compacted revision
	next    time.Time
}

// step returns the interval at which Run samples the revision and checks whether a compaction is
// due.
func (c *Compactor) step() time.Duration {
	if c.Period == 0 {
		return compactRevisionsEvery
	}
	return max(c.interval()/compactionSteps, minCompactionStep)
}

// interval returns the interval of periodic compactions.
func (c *Compactor) interval() time.Duration { return min(c.Period, maxCompactInterval) }

// start schedules the first compaction and records the current revision as the first sample.
func (c *Compactor) start(now time.Time, newest int64) {
	c.next = now.Add(c.Period)
	c.sample(newest)
}

// sample records the current revision and drops samples older than Period.
func (c *Compactor) sample(newest int64) {
	if c.Period == 0 {
		return
	}
	c.samples = append(c.samples, newest)
	if over := len(c.samples) - int(c.Period/c.step()) - 1; over > 0 {
		c.samples = append(c.samples[:0], c.samples[over:]...)
	}
}

// due returns the revision to compact now, or 0.
func (c *Compactor) due(now time.Time, newest int64) int64 {
	target := newest - c.Revisions
	if c.Period != 0 {
		target = c.samples[0]
	}
	if target <= 0 || target == c.last || now.Before(c.next) {
		return 0
	}
	return target
}

// compacted records a completed compaction.
func (c *Compactor) compacted(now time.Time, revision int64) {
	c.last = revision
	if c.Period != 0 {
		c.next = now.Add(c.interval())
	}
}

// History is the revision history that a Compactor compacts.
type History interface {
	// Newest returns the current revision.
	Newest() int64
	// IsLeader reports whether this member is the leader. Only the leader compacts.
	IsLeader() bool
	Compact(ctx context.Context, revision int64) error
}

// Run compacts on schedule until ctx is done.
func (c *Compactor) Run(ctx context.Context, h History, log *slog.Logger) {
	kind := "revision"
	if c.Period != 0 {
		kind = "periodic"
	}
	tick := time.Tick(c.step())
	c.start(time.Now(), h.Newest())
	for wait.On(ctx, tick) {
		if revision := c.due(time.Now(), h.Newest()); revision != 0 && h.IsLeader() {
			began := time.Now()
			log.Info("starting auto "+kind+" compaction", "revision", revision)
			if err := h.Compact(ctx, revision); err == nil || errors.Is(err, store.ErrCompacted) {
				c.compacted(time.Now(), revision)
				log.Info("completed auto "+kind+" compaction", "revision", revision,
					"took", time.Since(began).String())
			} else if ctx.Err() == nil {
				log.Warn("failed auto "+kind+" compaction", "revision", revision,
					"retry-interval", c.step().String(), "error", err)
			}
		}
		c.sample(h.Newest())
	}
}
