package yield

import (
	"cmp"
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestYieldPausesForLongWorkWithinItsShare(t *testing.T) {
	const steps, step = 10_000, 100 * time.Microsecond
	const ms = time.Millisecond
	for _, c := range []struct {
		name string
		// The other cores are busy at the start of each period.
		busy, period, timeout, least, most time.Duration
	}{
		{name: "requests", busy: ms / 2, period: 2 * ms},
		{name: "a collection", busy: 150 * ms, period: time.Hour, least: 149 * ms, most: 150 * ms},
		{name: "saturated", busy: time.Hour, period: time.Hour, least: 330 * ms, most: 335 * ms},
		{name: "canceled", busy: time.Hour, period: time.Hour, timeout: 9 * ms, most: 9 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), cmp.Or(c.timeout, time.Hour))
			defer cancel()
			began := time.Now()
			y := Yielder{isBusy: func() bool { return time.Since(began)%c.period < c.busy }}
			for range steps {
				y.Yield(ctx)
				time.Sleep(step)
			}
			if paused := time.Since(began) - steps*step; paused < c.least || paused > c.most {
				t.Errorf("%s: paused for %v, want %v to %v", c.name, paused, c.least, c.most)
			}
		})
	}
}

func TestYielderSeesBusyCores(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	var y Yielder
	await := func(want bool) {
		for deadline := time.Now().Add(time.Minute); y.usesAllCores() != want; runtime.Gosched() {
			if time.Now().After(deadline) {
				t.Errorf("usesAllCores never returned %t", want)
				return
			}
		}
	}
	var stop atomic.Bool
	var spinning sync.WaitGroup
	spinning.Go(func() {
		for !stop.Load() {
			runtime.Gosched()
		}
	})
	await(true)
	stop.Store(true)
	spinning.Wait()
	await(false)
}
