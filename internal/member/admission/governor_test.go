package admission

import (
	"errors"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/raft/sizing"
	"github.com/kvorum/kvorum/internal/util/budget"
)

const deleteBytes = 500

func shortKeys(n int64) mvcc.DeleteCost {
	return mvcc.DeleteCost{Keys: n, WriteBytes: n * deleteBytes}
}

func newGovernor(l sizing.Limits) *governor { return &newController(Config{Limits: l}).governor }

func TestPressureStages(t *testing.T) {
	g := newGovernor(sizing.LimitsFor(128*mib, mib))
	for i, step := range []struct {
		percent int64
		want    Pressure
	}{
		{61, Normal},
		{99, Shrinking}, // one stage at a time
		{77, Throttling},
		{84, Rejecting},
		{81, Rejecting}, // hysteresis
		{77, Throttling},
		{10, Normal},
	} {
		got := g.update(g.Limits().UsableBytes / 100 * step.percent)
		delay := time.Duration(g.writeDelay.Load()).Round(time.Millisecond)
		if got != step.want || got == Throttling && delay != maxWriteDelay/2 {
			t.Errorf("step %d: %v with a delay of %v, want %v", i, got, delay, step.want)
		}
	}
}

func TestCacheSize(t *testing.T) {
	for _, c := range []struct {
		pressure   Pressure
		size, want int64
		tooSmall   bool
	}{
		{Normal, 0, 2048, false}, {Normal, 2048, 4096, true}, {Normal, 8192, 9000, true},
		{Normal, 4096, 4088, false}, {Shrinking, 8192, 4096, true}, {Rejecting, 3000, 2048, true},
		{Normal, 4096, 4088, true}, // the other caches have the memory
	} {
		s := cacheSizer{pressure: c.pressure, freeBytes: 3000 << 10}
		if got := s.next(c.size<<10, 9000<<10, c.tooSmall) >> 10; got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestDeletesShareTheFreeMemory(t *testing.T) {
	g := newGovernor(sizing.LimitsFor(128*mib, mib))
	g.update(g.Limits().UsableBytes - 10_000*deleteBytes)
	for i, step := range []struct {
		keys int64
		want error
	}{{10_001, ErrDeleteTooLarge}, {10_000, nil}, {1001, ErrDeleteTooLarge}, {1000, nil}} {
		if err := g.reserveDelete(shortKeys(step.keys), false); !errors.Is(err, step.want) {
			t.Errorf("step %d: got %v, want %v", i, err, step.want)
		}
	}
}

func TestWatchedDeleteReservesMore(t *testing.T) {
	g := newGovernor(sizing.LimitsFor(128*mib, mib))
	g.update(g.Limits().UsableBytes - 10_000*deleteBytes)
	if err := g.reserveDelete(shortKeys(5001), true); !errors.Is(err, ErrDeleteTooLarge) {
		t.Errorf("without memory for the watchers: %v", err)
	}
	if err := g.reserveDelete(shortKeys(5000), true); err != nil {
		t.Error(err)
	}
}

func TestStalledResponsesAreReclaimedBeforeWritesAreRejected(t *testing.T) {
	l := sizing.LimitsFor(128<<20, 1<<20)
	for _, c := range []struct {
		used, responses int64
		updates         int // until writes are rejected
	}{
		{Rejecting.Threshold(l) + 1<<20, 2 << 20, reclaimUpdates + 1},
		{Rejecting.Threshold(l) + 4<<20, 2 << 20, int(Rejecting)},
		{l.UsableBytes, l.ResponseBytes, int(Rejecting)},
	} {
		g, updates := newGovernor(l), 0
		g.budgets.Responses.Add(c.responses)
		for ; g.Pressure() != Rejecting && updates < 100; updates++ {
			g.update(c.used)
		}
		if updates != c.updates || !g.budgets.Responses.UnderPressure() {
			t.Errorf("%+v: rejecting after %d updates; responses under pressure: %t", c, updates,
				g.budgets.Responses.UnderPressure())
		}
	}
}

func TestLargeResponseBorrowsFreeMemory(t *testing.T) {
	g := newGovernor(sizing.LimitsFor(345<<20, 1<<20))
	size := g.budgets.Responses.Limit() * 2
	g.update(30 << 20)
	large, other := g.budgets.Responses.NewReservation(1), g.budgets.Responses.NewReservation(1)
	err := errors.Join(large.Reserve(t.Context(), size), large.Use(t.Context(), size),
		other.Use(t.Context(), g.budgets.Responses.Limit()/2))
	if err != nil {
		t.Fatal(err)
	}
	large.Release()
	other.Release()
	if used := g.budgets.Responses.Used(); used != 0 {
		t.Errorf("%d bytes were not released", used)
	}
	g.update(150 << 20)
	if err := large.Use(t.Context(), size); !errors.Is(err, budget.ErrTooLarge) {
		t.Errorf("with little free memory: %v", err)
	}
}
