package monitor

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestRecentMaxExpires checks that a maximum is kept for at least two seconds and at most four.
func TestRecentMaxExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l recentMax
		l.record(300)
		for i, want := range []time.Duration{300, 300, 300, 300, 7} {
			if got := l.record(7); got != want {
				t.Errorf("after %d s: %d, want %d", i, got, want)
			}
			time.Sleep(time.Second)
		}
		time.Sleep(time.Minute)
		if got := l.record(0); got != 0 {
			t.Errorf("after a minute: %d", got)
		}
	})
}

func TestRates(t *testing.T) {
	var r rates
	if got := r.now(); got != (RateView{}) {
		t.Errorf("without samples: %+v", got)
	}
	began := time.Now()
	for i := range uint64(2 * rateSamples) {
		r.add(counters{
			at: began.Add(time.Duration(i) * time.Second), puts: 10 * i * i, applied: 3 * i,
		})
	}
	if len(r.samples) != rateSamples {
		t.Errorf("%d samples are kept", len(r.samples))
	}
	// From second 6 to second 11: 10 * (121 - 36) puts in 5 seconds.
	if got := r.now(); got != (RateView{Puts: 170, Applied: 3}) {
		t.Errorf("got %+v", got)
	}
	// Installing a snapshot resets the counters.
	r.add(counters{at: began.Add(2 * rateSamples * time.Second)})
	if got := r.now(); got != (RateView{}) {
		t.Errorf("after an install: %+v", got)
	}
}

func TestCommitStallNeedsPendingEntriesWithoutProgress(t *testing.T) {
	var idle, busy, stuck commitWatch
	for i := range uint64(8) {
		idle.sample(7, false)
		busy.sample(i, true)
		stuck.sample(7, true)
	}
	got := [...]bool{idle.isStalled(7), busy.isStalled(7), stuck.isStalled(7), stuck.isStalled(8)}
	if got != [...]bool{false, false, true, false} {
		t.Errorf("idle, busy, stuck, recovered: %v", got)
	}
}
