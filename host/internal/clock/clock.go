package clock

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/internal/raft/clusterclock"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// maxLead is how far replicated time may be ahead before timestamps continue from it. With a
	// smaller lead, replicated time does not advance until the clocks have reached it.
	maxLead = time.Minute
	// clockCheckInterval is how often a member reads the clocks of the voters.
	clockCheckInterval = 5 * time.Second
)

// Config has the operations of the member that a Clock uses.
type Config struct {
	// Read waits until the member has applied every acknowledged write.
	Read func(context.Context) (group.Index, error)
	// Voters returns the other voters.
	Voters func() []clusterclock.Peer
	// Replicated returns the time of the last applied command.
	Replicated func() time.Time
	// Offset, if not nil, is added to every timestamp. A test moves the time of a whole group with
	// it. The members share it, so the comparison of their clocks leaves it out.
	Offset *atomic.Int64
	Logger *slog.Logger
}

// Clock provides the timestamps of commands. It is safe for concurrent use.
type Clock struct {
	// Cluster is the time of the voters' clocks.
	Cluster *clusterclock.Clock

	cfg Config
	// isStarted is set by the first check.
	isStarted atomic.Bool
	// ahead replaces Cluster while replicated time is more than maxLead ahead. Otherwise it is nil.
	ahead atomic.Pointer[reading]

	mu sync.Mutex // guards the following field
	// replicated is the observation of replicated time that is furthest ahead.
	replicated reading
}

// New returns a clock that follows the system clock until its first check.
func New(cfg Config) *Clock {
	c := &Clock{cfg: cfg}
	// Replicated time is at or before the right time. A clock that is ahead is thus never closer to
	// it than the right one, and one that is behind can still be corrected later.
	c.Cluster = clusterclock.New(clusterclock.Config{
		Peers: cfg.Voters, TieBreak: c.lastCommand, Logger: cfg.Logger,
	})
	return c
}

// reading is the value of another clock at a local instant.
type reading struct {
	value time.Time // has no monotonic part
	at    time.Time
}

// now returns the other clock's current value.
func (r reading) now() time.Time { return r.value.Add(time.Since(r.at)) }

// Now returns the timestamp for a command.
func (c *Clock) Now() time.Time {
	if ahead := c.ahead.Load(); ahead != nil {
		return ahead.now().Add(c.offset())
	}
	now, _ := c.Cluster.Now() // a step of the system clock is ignored until the next check
	return now.Add(c.offset())
}

func (c *Clock) offset() time.Duration {
	if c.cfg.Offset == nil {
		return 0
	}
	return time.Duration(c.cfg.Offset.Load())
}

func (c *Clock) lastCommand() time.Time { return c.cfg.Replicated().Add(-c.offset()) }

// AwaitCheck checks the clock before the member's first timestamp.
func (c *Clock) AwaitCheck(ctx context.Context) error {
	if c.isStarted.Load() {
		return nil
	}
	// A quorum is connected after a read, and the replicated time is current.
	if _, err := c.cfg.Read(ctx); err != nil {
		return err
	}
	if err := c.Cluster.CheckIfNeeded(ctx); err != nil {
		return err
	}
	c.compareWithReplicated()
	c.isStarted.Store(true)
	return nil
}

// Run checks the clock as soon as the member has a quorum, and then periodically.
func (c *Clock) Run(ctx context.Context) {
	for c.AwaitCheck(ctx) != nil {
		if !wait.For(ctx, probe.PollInterval) {
			return
		}
	}
	for wait.For(ctx, clockCheckInterval) && c.Cluster.Check(ctx) == nil {
		c.compareWithReplicated()
	}
}

// compareWithReplicated sets or clears c.ahead.
func (c *Clock) compareWithReplicated() {
	c.mu.Lock()
	defer c.mu.Unlock()
	replicated := c.lastCommand()
	if c.replicated.at.IsZero() || replicated.After(c.replicated.now()) {
		c.replicated = reading{replicated, time.Now()}
	}
	now, _ := c.Cluster.Now()
	if replicated.Sub(now) <= maxLead {
		c.ahead.Store(nil)
		return
	}
	if c.ahead.Swap(new(c.replicated)) == nil {
		c.cfg.Logger.Warn("replicated time is ahead of the members' clocks, because a clock is or "+
			"was wrong; timestamps continue from it at the normal rate",
			"clocks", now, "timestamp", c.Now())
	}
}
