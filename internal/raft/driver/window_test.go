package driver

import (
	"testing"
	"time"
)

// TestWindow counts the batches that start within 30 ms if there is always one queued and, unless
// the member is idle, one in flight.
func TestWindow(t *testing.T) {
	const ms = time.Millisecond
	type samples = [latencySamples]time.Duration
	for name, c := range map[string]struct {
		floor       time.Duration
		latencies   samples
		outstanding int
		idle        bool
		want        int
	}{
		"waiting on the network": {30 * ms, samples{30 * ms, 30 * ms, 30 * ms}, 999, false, 50},
		"some queueing":          {30 * ms, samples{34 * ms, 34 * ms, 34 * ms}, 999, false, 17},
		"after one stall":        {30 * ms, samples{900 * ms, 30 * ms, 30 * ms}, 999, false, 50},
		"waiting on the CPU":     {ms, samples{9 * ms, 9 * ms, 9 * ms}, 999, false, 0},
		"few slow requests":      {ms, samples{9 * ms, 9 * ms, 9 * ms}, 2, false, 17},
		"idle, far away":         {30 * ms, samples{34 * ms, 34 * ms, 34 * ms}, 999, true, 3000},
	} {
		w := window{latencies: c.latencies}
		d := demand{queued: 1, expected: c.outstanding, outstanding: c.outstanding}
		inflight, started := 1, 0
		if c.idle {
			inflight = 0
		}
		for after := time.Duration(0); after < 30*ms; after += 10 * time.Microsecond {
			now := time.Unix(1, 0).Add(after)
			if w.admit(now, c.floor, d, inflight) {
				started++
			} else if c.want > 0 && !w.due.After(now) {
				t.Fatalf("%s: nothing will wake the waiting batch", name)
			}
		}
		if started != c.want {
			t.Errorf("%s: %d batches started, want %d", name, started, c.want)
		}
	}
}

// TestRecentMin checks that the floor follows a network that has become slower, and that idle ticks
// do not erase it.
func TestRecentMin(t *testing.T) {
	var m recentMin
	m.add(5)
	m.add(1)
	for i := range floorTicks {
		for range 2 * floorTicks {
			m.tick()
		}
		if m.value != 1 {
			t.Fatalf("after %d ticks with higher samples: %d", i, m.value)
		}
		m.add(7)
	}
	if m.value != 7 {
		t.Errorf("the floor is still %d", m.value)
	}
}

func TestClosedWindowWaitsOnlyForGroupCommit(t *testing.T) {
	const ms = time.Millisecond
	for queued, want := range map[int]bool{1: false, groupMinRequests: true} {
		w := window{latencies: [latencySamples]time.Duration{9 * ms, 9 * ms, 9 * ms}}
		now := time.Unix(1, 0)
		d := demand{queued: queued, expected: groupMinRequests, outstanding: groupMinRequests}
		if got := w.admit(now, ms, d, 0); got != want || w.due.After(now) == got {
			t.Errorf("%d queued: starts %t, due at %v", queued, got, w.due)
		}
	}
}

func TestOnlyVoterDoesNotDelayReads(t *testing.T) {
	cfg := testConfig(t, 1)
	cfg.Limits.WaitingReads = groupMinRequests
	m := newManualMember(t, cfg)
	m.tick(1)
	m.readBatching.latencies = [latencySamples]time.Duration{time.Second, time.Second, time.Second}
	for range groupMinRequests {
		if err := m.BeginRead(new(Reading)); err != nil {
			t.Fatal(err)
		}
	}
	if alarm, err := m.RunOnce(); err != nil || !alarm.IsZero() {
		t.Errorf("the reads wait until %v: %v", alarm, err)
	}
}
