package integrity

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/raftlog"
)

const (
	// firstScrubDelay leaves the disk to a member that is starting.
	firstScrubDelay = 5 * time.Second
	scrubInterval   = 24 * time.Hour
	// recheckInterval follows a scrub that has failed. Read errors pass, and corruption disappears
	// with its file, for example when the Raft log is truncated. A large database waits longer.
	recheckInterval = 10 * time.Second

	// All scrubs of a process together read at most scrubBytesPerSecond, and work for at most
	// 1/scrubShare of the time. The second limit slows them down if the disk or the CPU is busy.
	scrubBytesPerSecond = 32 << 20
	scrubShare          = 10
	// maxScrubPause bounds the effect of a read during which the process was not running.
	maxScrubPause = 3 * time.Second
)

// scrubs counts the scrubs in progress in this process, whose members usually share a disk.
var scrubs atomic.Int64

func (m *Monitor) runScrubs(ctx context.Context) { Schedule(ctx, m.cfg.ScrubInterval, m.Scrub) }

// Schedule calls scrub whenever a scrub is due, until ctx is done. limit is Config.ScrubInterval.
func Schedule(ctx context.Context, limit time.Duration, scrub func(context.Context) error) {
	// The jitter keeps the members of a cluster from scrubbing at the same time every day.
	interval := scrubInterval - rand.N(scrubInterval/10)
	if limit > 0 {
		interval = min(interval, limit)
	}
	for pause := firstScrubDelay; wait.For(ctx, min(pause, interval)); {
		began := time.Now()
		if pause = interval; scrub(ctx) != nil {
			pause = max(recheckInterval, 10*time.Since(began))
		}
	}
}

// Scrub verifies the Raft log and the database. It only reports what it finds.
func (m *Monitor) Scrub(ctx context.Context) error {
	if err := m.member.CheckDirectory(); err != nil {
		return err // it has a finding of its own
	}
	scrubs.Add(1)
	defer scrubs.Add(-1)
	began := time.Now()
	p := &pacer{ctx: ctx, resumed: began}
	err := errors.Join(m.ScrubLog(p.pace), m.member.Store.Scrub(p.pace))
	switch {
	case err == nil:
		m.scrubbed.Store(new(time.Now()))
		m.cfg.Logger.Info("scrub completed", "read-bytes", p.readBytes, "took", time.Since(began))
	case ctx.Err() == nil && m.Damage() == nil && !errors.Is(err, store.ErrClosed):
		m.cfg.Logger.Warn("scrub failed; retrying", "error", err)
	}
	return err
}

// ScrubLog verifies only the Raft log. If pace is nil, it reads at full speed, as a start does.
func (m *Monitor) ScrubLog(pace func(int) error) error {
	r := m.member.Replica()
	if r == nil {
		return nil
	}
	err := r.ScrubLog(pace)
	if err == nil {
		m.logDamage.Store(nil)
	} else if errors.Is(err, raftlog.ErrDamaged) {
		// The error ends in advice for a stopped member, which would destroy the last copy.
		what, _, _ := strings.Cut(err.Error(), "; ")
		m.logDamage.Store(new(errors.New(what)))
		m.Notify()
	}
	return err
}

// runLogRechecks reads a corrupt Raft log again until it is intact, because read errors can pass.
// The next scrub can be a day away if a check before a stop has found them.
func (m *Monitor) runLogRechecks(ctx context.Context) {
	for wait.On(ctx, m.logRecheckDue) {
		for pause := firstScrubDelay; m.LogDamage() != nil && wait.For(ctx, pause); {
			began := time.Now()
			p := &pacer{ctx: ctx, resumed: began}
			scrubs.Add(1)
			_ = m.ScrubLog(p.pace) // it records the result
			scrubs.Add(-1)
			pause = max(firstScrubDelay, 10*time.Since(began))
		}
	}
}

// pacer limits the rate of one scrub.
type pacer struct {
	ctx       context.Context
	resumed   time.Time
	readBytes int64
}

func (p *pacer) pace(bytes int) error {
	wait.For(p.ctx, scrubPause(bytes, time.Since(p.resumed), scrubs.Load()))
	p.resumed, p.readBytes = time.Now(), p.readBytes+int64(bytes)
	return context.Cause(p.ctx)
}

// scrubPause returns the pause after a read, for one of several concurrent scrubs.
func scrubPause(bytes int, worked time.Duration, concurrent int64) time.Duration {
	n := time.Duration(concurrent)
	return max(n*time.Duration(bytes)*time.Second/scrubBytesPerSecond-worked,
		min(n*scrubShare*worked-worked, maxScrubPause))
}
