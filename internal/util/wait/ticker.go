package wait

import (
	"sync"
	"time"
)

// Ticker is like time.Ticker, but its ticks fall on multiples of its interval since an epoch. Ticks
// are dropped while the receiver is busy.
type Ticker struct {
	C <-chan time.Time

	mu    sync.Mutex
	timer *time.Timer // nil after Stop
}

// NewTicker returns a ticker that is aligned with the wall clock. A step of the clock shifts its
// ticks.
func NewTicker(interval time.Duration) *Ticker { return Since(time.Unix(0, 0), interval) }

// Since returns a ticker that is aligned with epoch. The first tick takes between half an interval
// and one and a half.
func Since(epoch time.Time, interval time.Duration) *Ticker {
	ticks := make(chan time.Time, 1)
	t := &Ticker{C: ticks}
	// A tick that is nearly an interval late must not be followed by another one at once.
	delay := func(now time.Time) time.Duration {
		phase := (now.Add(interval/2).Sub(epoch)%interval + interval) % interval
		return interval/2 + interval - phase
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(delay(time.Now()), func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.timer == nil {
			return
		}
		now := time.Now()
		t.timer.Reset(delay(now))
		select {
		case ticks <- now:
		default:
		}
	})
	return t
}

// Stop turns the ticker off. It does not close C.
func (t *Ticker) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}
}
