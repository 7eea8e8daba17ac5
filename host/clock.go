package host

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/util/retry"
)

const (
	// maxClockSkew is the difference up to which two clocks agree.
	maxClockSkew = time.Minute
	// clockCheckInterval is how often a member reads the clocks of the voters.
	clockCheckInterval = 5 * time.Second
)

// groupClock provides the timestamps of commands. Replicated time never decreases, so one timestamp
// from the future would stop it until that date. There are two defenses, both in the proposer:
//
//  1. A system clock that disagrees with most voters is replaced by theirs.
//  2. If replicated time is far ahead nevertheless, it is continued with the monotonic clock.
type groupClock struct {
	// skew is added to the system clock, in tests.
	skew atomic.Int64
	// reference is the time that the next timestamp should be close to. It is nil until the first
	// check.
	reference atomic.Pointer[clockReading]
	first     sync.Once

	mu sync.Mutex // guards the following fields
	// replicated is the observation of replicated time that is furthest ahead.
	replicated clockReading
	problem    string // as last logged
}

// clockReading is the value of another clock at a local instant.
type clockReading struct {
	value time.Time // has no monotonic part
	at    time.Time
}

// extrapolate returns the other clock's value at a later instant.
func (r clockReading) extrapolate(at time.Time) time.Time { return r.value.Add(at.Sub(r.at)) }

func (c *groupClock) system() time.Time {
	return time.Now().Round(0).Add(time.Duration(c.skew.Load()))
}

// now returns the timestamp for a command. Every proposal calls it, so it reads the clock once and
// computes in nanoseconds.
func (c *groupClock) now() time.Time {
	at := time.Now()
	stamp := at.UnixNano() + c.skew.Load()
	if r := c.reference.Load(); r != nil {
		expected := r.value.UnixNano() + int64(at.Sub(r.at))
		if time.Duration(expected-stamp).Abs() > maxClockSkew {
			stamp = expected
		}
	}
	return time.Unix(0, stamp)
}

func clocksAgree(a, b time.Time) bool { return a.Sub(b).Abs() <= maxClockSkew }

// update sets the reference from the voters' clocks and the replicated time. It returns a warning
// when a new problem appears.
func (c *groupClock) update(peers []time.Time, replicated time.Time) (warning string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, system := time.Now(), c.system()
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
		c.replicated = clockReading{replicated, at}
	}
	if replicated.Sub(reference) > maxClockSkew {
		reference = c.replicated.extrapolate(at)
		problem = "replicated time is ahead of the members' clocks, because a clock is or was " +
			"wrong; timestamps continue from it at the normal rate"
	}
	c.reference.Store(&clockReading{reference, at})
	if problem == c.problem {
		return ""
	}
	c.problem = problem
	return problem
}

// checkClock compares the system clock with those of the connected voters.
func (m *Member) checkClock() {
	var (
		mu    sync.Mutex
		all   sync.WaitGroup
		peers []time.Time
	)
	for _, id := range m.state.Position().Config.Voters {
		if id == m.id || id.IsWitness() || !m.contacts.recent(id, m.cfg.stallTimeout()) &&
			!m.transport.PeerStatus(id).Active() {
			continue
		}
		all.Go(func() {
			if resp := m.queryPeer(id, clockMethod, 0); len(resp) == 1 {
				mu.Lock()
				defer mu.Unlock()
				peers = append(peers, time.Unix(0, int64(resp[0])))
			}
		})
	}
	all.Wait()
	replicated := time.Unix(0, m.state.records().latestTime.Load())
	if warning := m.clock.update(peers, replicated); warning != "" {
		m.cfg.Logger.Warn(warning, "system-time", m.clock.system(), "timestamp", m.clock.now())
	}
}

// awaitClockCheck checks the clock before the member's first timestamp.
func (m *Member) awaitClockCheck(ctx context.Context) error {
	if m.clock.reference.Load() != nil {
		return nil
	}
	// A quorum is connected after a read, and the replicated time is current.
	if _, err := m.replica.Read(ctx); err != nil {
		return err
	}
	m.clock.first.Do(m.checkClock)
	return nil
}

// runClockChecks checks the clock as soon as the member has a quorum, and then periodically.
func (m *Member) runClockChecks() {
	for m.awaitClockCheck(m.ctx) != nil {
		if !retry.For(m.ctx, pollInterval) {
			return
		}
	}
	for retry.For(m.ctx, clockCheckInterval) {
		m.checkClock()
	}
}
