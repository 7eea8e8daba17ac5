package clock

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// maxClockSkew is the difference up to which two clocks agree.
	maxClockSkew = time.Minute
	// clockCheckInterval is how often a member reads the clocks of the voters.
	clockCheckInterval = 5 * time.Second
)

// Config has the operations of the member that a Clock uses.
type Config struct {
	// Read waits until the member has applied every acknowledged write.
	Read func(context.Context) (group.Index, error)
	// Voters returns the system time of the other voters that respond.
	Voters func() []time.Time
	// Replicated returns the time of the last applied command.
	Replicated func() time.Time
	// Offset, if not nil, is added to every timestamp. A test moves the time of a whole group with
	// it. The members share it, so the comparison of their clocks leaves it out.
	Offset *atomic.Int64
	Logger *slog.Logger
}

// Clock provides the timestamps of commands. It is safe for concurrent use.
type Clock struct {
	cfg Config
	// skew is added to the system clock.
	skew atomic.Int64
	// reference is the time that the next timestamp should be close to. It is nil until the first
	// check.
	reference atomic.Pointer[reading]
	first     sync.Once

	mu sync.Mutex // guards the following fields
	// replicated is the observation of replicated time that is furthest ahead.
	replicated reading
	problem    string // as last logged
}

// New returns a clock that follows the system clock until its first check.
func New(cfg Config) *Clock { return &Clock{cfg: cfg} }

// SetSkew simulates a wrong system clock.
func (c *Clock) SetSkew(by time.Duration) { c.skew.Store(int64(by)) }

// reading is the value of another clock at a local instant.
type reading struct {
	value time.Time // has no monotonic part
	at    time.Time
}

// extrapolate returns the other clock's value at a later instant.
func (r reading) extrapolate(at time.Time) time.Time { return r.value.Add(at.Sub(r.at)) }

// System returns the time of the system clock.
func (c *Clock) System() time.Time {
	return time.Now().Round(0).Add(time.Duration(c.skew.Load()))
}

// Now returns the timestamp for a command. Every proposal calls it, so it reads the clock once and
// computes in nanoseconds.
func (c *Clock) Now() time.Time {
	at := time.Now()
	stamp := at.UnixNano() + c.skew.Load()
	if r := c.reference.Load(); r != nil {
		expected := r.value.UnixNano() + int64(at.Sub(r.at))
		if time.Duration(expected-stamp).Abs() > maxClockSkew {
			stamp = expected
		}
	}
	return time.Unix(0, stamp).Add(c.offset())
}

func (c *Clock) offset() time.Duration {
	if c.cfg.Offset == nil {
		return 0
	}
	return time.Duration(c.cfg.Offset.Load())
}

func clocksAgree(a, b time.Time) bool { return a.Sub(b).Abs() <= maxClockSkew }

// update sets the reference from the voters' clocks and the replicated time. It returns a warning
// when a new problem appears.
func (c *Clock) update(peers []time.Time, replicated time.Time) (warning string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, system := time.Now(), c.System()
	// With an even number of clocks the earlier one wins, because only it can be corrected later.
	all := append(peers, system)
	slices.SortFunc(all, time.Time.Compare)
	reference, problem := all[(len(all)-1)/2], ""
	if len(all)%2 == 0 && replicated.Sub(reference) > maxClockSkew {
		reference = all[len(all)/2] // the earlier one is evidently behind
	}
	if !clocksAgree(reference, system) {
		problem = "the system clock differs from those of other voters; using theirs for " +
			"timestamps. Synchronize the members' clocks"
	}
	if c.replicated.at.IsZero() || replicated.After(c.replicated.extrapolate(at)) {
		c.replicated = reading{replicated, at}
	}
	if replicated.Sub(reference) > maxClockSkew {
		reference = c.replicated.extrapolate(at)
		problem = "replicated time is ahead of the members' clocks, because a clock is or was " +
			"wrong; timestamps continue from it at the normal rate"
	}
	c.reference.Store(&reading{reference, at})
	if problem == c.problem {
		return ""
	}
	c.problem = problem
	return problem
}

// AwaitCheck checks the clock before the member's first timestamp.
func (c *Clock) AwaitCheck(ctx context.Context) error {
	if c.reference.Load() != nil {
		return nil
	}
	// A quorum is connected after a read, and the replicated time is current.
	if _, err := c.cfg.Read(ctx); err != nil {
		return err
	}
	c.first.Do(c.check)
	return nil
}

// Run checks the clock as soon as the member has a quorum, and then periodically.
func (c *Clock) Run(ctx context.Context) {
	for c.AwaitCheck(ctx) != nil {
		if !wait.For(ctx, probe.PollInterval) {
			return
		}
	}
	for wait.For(ctx, clockCheckInterval) {
		c.check()
	}
}

// check compares the system clock with those of the voters.
func (c *Clock) check() {
	warning := c.update(c.cfg.Voters(), c.cfg.Replicated().Add(-c.offset()))
	if warning != "" {
		c.cfg.Logger.Warn(warning, "system-time", c.System(), "timestamp", c.Now())
	}
}
