package clusterclock

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/util/netutil"
)

// tolerance is the error up to which the system clock is used unchanged.
const tolerance = 100 * time.Millisecond

// Reading is a member's response to a peer's check, in Unix nanoseconds.
type Reading struct {
	System int64 `json:"system"`
	// Agreed is the cluster's time. It is 0 if the member has never seen most clocks agree.
	Agreed int64 `json:"agreed,omitempty"`
}

// Peer requests a Reading from another member. It must return when ctx is done.
type Peer func(ctx context.Context) (Reading, error)

// Config configures a Clock. Its functions must be safe for concurrent use.
type Config struct {
	// Peers returns all other members, whether or not they are reachable.
	Peers func() []Peer
	// TieBreak, if set, decides between clocks that have never agreed, if none is the median. The
	// one that is closest to its result is used. By default, each member uses its own.
	TieBreak func() time.Time
	Logger   *slog.Logger
}

// Clock is a member's view of the cluster's time. It is safe for concurrent use.
type Clock struct {
	cfg Config
	// skew is added to the system clock.
	skew atomic.Int64
	// last is nil until the first check.
	last atomic.Pointer[result]
	// checking holds a token while a check is in progress.
	checking chan struct{}
}

// result is the outcome of a check.
type result struct {
	// at has a monotonic reading. system is the system time at that instant, in Unix nanoseconds.
	at     time.Time
	system int64
	// correction is how far the cluster's time was ahead of system.
	correction time.Duration
	// isAgreed is set if this check or an earlier one has found a majority for that time.
	isAgreed bool
}

// New returns a Clock that has not been checked.
func New(cfg Config) *Clock { return &Clock{cfg: cfg, checking: make(chan struct{}, 1)} }

// SetSkew simulates a system clock that is ahead by the given duration.
func (c *Clock) SetSkew(by time.Duration) { c.skew.Store(int64(by)) }

// Now returns the cluster's time. Every write calls it, so it reads the clock once and computes in
// nanoseconds.
//
// isChecked is false before the first check, when the result is the system time. It is also false
// after a step of the system clock, which the result ignores. Only a check can tell whether the
// step was a fault, a correction, or the end of a suspension that the monotonic clock has missed.
func (c *Clock) Now() (_ time.Time, isChecked bool) {
	nanos, isChecked := c.timeAt(time.Now(), c.last.Load())
	return time.Unix(0, nanos), isChecked
}

func (c *Clock) systemAt(at time.Time) int64 { return at.UnixNano() + c.skew.Load() }

func (c *Clock) timeAt(at time.Time, last *result) (nanos int64, isChecked bool) {
	system := c.systemAt(at)
	if last == nil {
		return system, false
	}
	steady := last.system + int64(at.Sub(last.at))
	if time.Duration(system-steady).Abs() > tolerance {
		return steady + int64(last.correction), false
	}
	return system + int64(last.correction), true
}

// Read returns the response to a peer's check.
func (c *Clock) Read() Reading {
	at, last := time.Now(), c.last.Load()
	r := Reading{System: c.systemAt(at)}
	if last != nil && last.isAgreed {
		r.Agreed, _ = c.timeAt(at, last)
	}
	return r
}

// Check compares the system clock with those of the peers. It takes at most queryTimeout after any
// other check has ended, and fails only if ctx is done. The first call should wait until the member
// has reached a quorum, because a member without responses has only its own clock.
func (c *Clock) Check(ctx context.Context) error { return c.check(ctx, false) }

// CheckIfNeeded is like Check, but does nothing if Now reports that the time is checked.
func (c *Clock) CheckIfNeeded(ctx context.Context) error { return c.check(ctx, true) }

func (c *Clock) check(ctx context.Context, onlyIfNeeded bool) error {
	select {
	case c.checking <- struct{}{}:
		defer func() { <-c.checking }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if _, isChecked := c.Now(); isChecked && onlyIfNeeded {
		return nil
	}
	// All offsets refer to this instant, so that a step during the check cannot falsify them.
	at, last := time.Now(), c.last.Load()
	next := &result{at: at, system: c.systemAt(at)}
	peers := c.cfg.Peers()
	samples := query(ctx, peers, next)
	if err := context.Cause(ctx); err != nil {
		return err // the missing responses say nothing about the peers
	}
	next.correction, next.isAgreed = expect(last, next, samples)
	// A member that has lost its peers keeps its time, because its own clock may be the wrong one.
	if len(samples) > 0 || len(peers) == 0 {
		expected := next.correction
		if !next.isAgreed && c.cfg.TieBreak != nil {
			expected = c.cfg.TieBreak().Sub(time.Unix(0, next.system))
		}
		correction, isMajority := median(samples, expected, next.correction)
		next.correction, next.isAgreed = correction, next.isAgreed || isMajority
	}
	if next.correction.Abs() <= tolerance {
		next.correction = 0
	}
	c.last.Store(next)
	if next.isWrong() && (last == nil || !last.isWrong()) {
		c.cfg.Logger.Warn("the system clock differs from those of other members; using "+
			"theirs for timestamps", "clock-drift", (-next.correction).Round(time.Second).String(),
			"hint", "check the time synchronization (NTP)")
	}
	return nil
}

// expect returns the correction that continues a time on which clocks have agreed before, or 0 and
// false if there is none. It identifies the right one of two clocks.
func expect(last, next *result, samples []sample) (_ time.Duration, isAgreed bool) {
	if last != nil && last.isAgreed {
		steady := last.system + int64(next.at.Sub(last.at))
		return time.Duration(steady-next.system) + last.correction, true
	}
	for _, s := range samples {
		if s.hasAgreed {
			return s.agreed, true
		}
	}
	return 0, false
}

// isWrong reports whether the system clock needs an operator's attention.
func (r *result) isWrong() bool { return r.correction.Abs() > netutil.MaxClockSkew }
