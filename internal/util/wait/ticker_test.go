package wait

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTickersFireTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		epoch := time.Now()
		for _, c := range []struct{ wait, first time.Duration }{
			{0, 100}, {30, 300}, {70, 600}, // each case takes two ticks
		} {
			<-time.After(c.wait)
			tick := Since(epoch, 100)
			if first, second := (<-tick.C).Sub(epoch), (<-tick.C).Sub(epoch); first != c.first ||
				second != first+100 {
				t.Errorf("ticks at %d and %d, want %d and one interval later", first, second,
					c.first)
			}
			tick.Stop()
			defer func() {
				if len(tick.C) > 0 {
					t.Error("a tick after Stop")
				}
			}()
		}
	})
}
