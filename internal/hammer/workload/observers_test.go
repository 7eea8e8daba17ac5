package workload

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/hammer/checker"
)

// TestSlowWatchersAreWaitedFor checks that a watcher that keeps receiving events is waited for up
// to a timeout, which is an error, and that an idle one is abandoned.
func TestSlowWatchersAreWaitedFor(t *testing.T) {
	for _, c := range []struct {
		every, took time.Duration // 0 is never
		late        bool
	}{
		{every: catchUpTimeout / 5, took: 4 * catchUpTimeout / 5},
		{every: catchUpTimeout / 3, took: catchUpTimeout, late: true},
		{took: watchIdleTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := &watcher{}
			var telling sync.WaitGroup
			defer telling.Wait()
			if c.every > 0 {
				telling.Go(func() {
					for revision := range int64(4) {
						time.Sleep(c.every)
						w.advance(revision + 1)
					}
				})
			}
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), catchUpTimeout)
			defer cancel()
			err := w.await(ctx, 4)
			if took := time.Since(began); took != c.took || (err != nil) != c.late {
				t.Errorf("with an event every %v, await took %v: %v", c.every, took, err)
			}
		})
	}
}

// TestHoldsEndWithTheLease checks that a stalled client's hold ends when its lease may have
// expired.
func TestHoldsEndWithTheLease(t *testing.T) {
	for _, c := range []struct {
		now, lease, until time.Duration
		held              bool
	}{
		{now: 5, lease: 9, until: 5, held: true},
		{now: 20, lease: 9, until: 9, held: true},
		{now: 20, lease: 2, until: 2, held: false},
	} {
		h := checker.Hold{Since: 3}
		if held := endHold(&h, c.now, c.lease); held != c.held || h.Until != c.until {
			t.Errorf("%+v: held %v until %v", c, held, h.Until)
		}
	}
}
