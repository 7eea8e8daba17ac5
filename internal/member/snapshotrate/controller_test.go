package snapshotrate

import (
	"testing"
	"time"
)

const (
	mib     = 1 << 20
	chunk   = 64 << 10
	minRate = 8 * mib
)

// link is a simulated sender whose network carries at most 400 MiB/s.
type link struct {
	Controller
	now time.Time
}

// send sends for the given time and returns the mean rate in MiB/s. latency, if not nil, gives the
// duration of a write at the current rate.
func (l *link) send(d time.Duration, latency func(rate int64) time.Duration) float64 {
	sent := 0
	for end := l.now.Add(d); l.now.Before(end); sent += chunk {
		rate := min(l.Rate(l.now, chunk, minRate), 400*mib)
		l.now = l.now.Add(chunk * time.Second / time.Duration(rate))
		if latency != nil {
			l.Observe(l.now, Write, latency(rate))
		}
	}
	return float64(sent) / mib / d.Seconds()
}

// slowAbove returns a latency that rises tenfold above the given rate.
func slowAbove(limit int64, base time.Duration) func(int64) time.Duration {
	return func(rate int64) time.Duration {
		if rate > limit {
			return 10 * base
		}
		return base
	}
}

func TestRateFollowsLatency(t *testing.T) {
	for _, c := range []struct {
		name      string
		latency   func(int64) time.Duration
		low, high float64
	}{
		{"idle", nil, 340, 401},
		{"unaffected", slowAbove(maxRate, time.Millisecond), 320, 401},
		{"slow but unaffected", slowAbove(maxRate, 50*time.Millisecond), 320, 401},
		{"affected above 100 MiB/s", slowAbove(100*mib, time.Millisecond), 60, 100},
		{"affected above the minimum", slowAbove(minRate, time.Millisecond), 8, 11},
	} {
		l := link{now: time.Unix(1, 0)}
		if got := l.send(30*time.Second, c.latency); got < c.low || got > c.high {
			t.Errorf("%s: sent %.1f MiB/s, want %v to %v", c.name, got, c.low, c.high)
		}
	}
}

func TestRateFallsWhenLoadStarts(t *testing.T) {
	l := link{now: time.Unix(1, 0)}
	l.send(10*time.Second, nil)
	latency := slowAbove(20*mib, time.Millisecond)
	l.send(1500*time.Millisecond, latency)
	if got := l.send(5*time.Second, latency); got > 20 {
		t.Errorf("sent %.1f MiB/s, want at most 20", got)
	}
}

// TestBaselineFollowsLoad raises the latency for a reason other than the transfer.
func TestBaselineFollowsLoad(t *testing.T) {
	l := link{now: time.Unix(1, 0)}
	l.send(5*time.Second, slowAbove(maxRate, time.Millisecond))
	slower := slowAbove(maxRate, 20*time.Millisecond)
	l.send(20*time.Second, slower)
	if got := l.send(5*time.Second, slower); got < 300 {
		t.Errorf("sent %.1f MiB/s, want at least 300", got)
	}
}

func TestNextTransferStartsAtMinimum(t *testing.T) {
	l := link{now: time.Unix(1, 0)}
	l.send(2*time.Second, nil)
	l.now = l.now.Add(2 * transferGap)
	if l.Observe(l.now, Read, time.Second); l.Observing() {
		t.Error("latency is still observed after the transfer")
	}
	if got := l.Rate(l.now, chunk, minRate); got != minRate {
		t.Errorf("the rate is %d, want %d", got, minRate)
	}
}

// TestOccasionalWritesDoNotLimitTheRate has one write in each interval.
func TestOccasionalWritesDoNotLimitTheRate(t *testing.T) {
	l, rate := link{now: time.Unix(1, 0)}, 0.0
	for range probeEvery - 1 {
		rate = l.send(interval, nil)
		l.Observe(l.now, Write, slowAbove(2*minRate, time.Millisecond)(int64(rate*mib)))
	}
	if rate < 300 {
		t.Errorf("sent %.1f MiB/s, want at least 300", rate)
	}
}
