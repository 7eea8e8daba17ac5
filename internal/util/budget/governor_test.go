package budget

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestPressureStages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGovernor(LimitsFor(128*mib, mib))
		for i, step := range []struct {
			percent int64
			want    Pressure
			delay   time.Duration
			err     error
		}{
			{61, Normal, 0, nil},
			{99, Shrinking, 0, nil}, // one stage at a time
			{77, Throttling, 50 * time.Millisecond, nil},
			{84, Rejecting, 0, ErrOutOfMemory},
			{81, Rejecting, 0, ErrOutOfMemory}, // hysteresis
			{77, Throttling, 50 * time.Millisecond, nil},
			{10, Normal, 0, nil},
		} {
			got, began := g.Update(g.Limits.UsableBytes/100*step.percent), time.Now()
			err := g.AdmitWrite(t.Context())
			delay := time.Since(began).Round(time.Millisecond)
			if got != step.want || !errors.Is(err, step.err) || delay != step.delay {
				t.Errorf("step %d: %v, %v after %v; want %+v", i, got, err, delay, step)
			}
		}
		if delayed, rejected := g.Writes(); delayed != 2 || rejected != 2 {
			t.Errorf("%d writes were delayed and %d rejected", delayed, rejected)
		}
	})
}

func TestCacheSize(t *testing.T) {
	for _, c := range []struct {
		pressure   Pressure
		size, want int64
		tooSmall   bool
	}{
		{Normal, 0, 1000, false}, {Normal, 2048, 4096, true}, {Normal, 4096, 5000, true},
		{Normal, 2048, 2044, false}, {Shrinking, 4096, 2048, true}, {Rejecting, 1500, 1000, true},
	} {
		if got := c.pressure.CacheSize(c.size, 1000, 5000, c.tooSmall); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestDeletesShareTheFreeMemory(t *testing.T) {
	g := NewGovernor(LimitsFor(128*mib, mib))
	g.Update(g.Limits.UsableBytes - 10_000*deleteBytes)
	for i, step := range []struct {
		keys int64
		want error
	}{{10_001, ErrDeleteTooLarge}, {10_000, nil}, {1001, ErrDeleteTooLarge}, {1000, nil}} {
		if err := g.AdmitDelete(step.keys); !errors.Is(err, step.want) {
			t.Errorf("step %d: got %v, want %v", i, err, step.want)
		}
	}
}

func TestStalledResponsesAreReclaimedBeforeWritesAreRejected(t *testing.T) {
	l := LimitsFor(128<<20, 1<<20)
	for _, c := range []struct {
		used, responses int64
		updates         int // until writes are rejected
	}{
		{l.Threshold(Rejecting) + 1<<20, 2 << 20, reclaimUpdates + 1},
		{l.Threshold(Rejecting) + 4<<20, 2 << 20, int(Rejecting)},
		{l.UsableBytes, l.ResponseBytes, int(Rejecting)},
	} {
		g, updates := NewGovernor(l), 0
		g.Responses.Add(c.responses)
		for ; g.Pressure() != Rejecting && updates < 100; updates++ {
			g.Update(c.used)
		}
		if updates != c.updates || !g.Responses.UnderPressure() {
			t.Errorf("%+v: rejecting after %d updates; responses under pressure: %t", c, updates,
				g.Responses.UnderPressure())
		}
	}
}
