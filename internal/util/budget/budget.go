package budget

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// Errors that are returned when memory cannot be reserved.
var (
	// ErrTooLarge is returned when one request needs more than the whole budget.
	ErrTooLarge = errors.New("response is too large for this member's memory: request fewer " +
		"keys with a limit or a smaller range, or give the member more memory")
	// ErrExhausted is returned when other requests hold the memory. A retry may succeed.
	ErrExhausted = errors.New("too many large requests are in flight: retry later")
)

const (
	// SmallBytes is the largest reservation that counts as small. Small requests may exceed a
	// budget by a quarter, so that large ones cannot starve them.
	SmallBytes = 32 << 10
	// maxWait bounds the wait for memory.
	maxWait = 10 * time.Second
	// reclaimInterval is the minimum time between two calls of the function passed to OnShortage.
	reclaimInterval = time.Second
)

// Budget is a number of bytes that requests share. It is safe for concurrent use.
type Budget struct {
	limit   atomic.Int64
	used    atomic.Int64
	waiters atomic.Int32
	// spare, if not nil, is memory that the member does not need at present. A reservation that is
	// larger than the budget takes half of the budget, and the rest from spare.
	spare     *Budget
	shortages atomic.Uint64
	pressed   atomic.Bool

	mu        sync.Mutex
	released  chan struct{} // closed when bytes are released; nil if nothing waits
	reclaim   func()
	reclaimed time.Time
}

// New returns a budget of limitBytes.
func New(limitBytes int64) *Budget {
	b := new(Budget)
	b.limit.Store(limitBytes)
	return b
}

// Limit returns the size of the budget in bytes.
func (b *Budget) Limit() int64 { return b.limit.Load() }

// Shortages returns how often a request has had to wait or was refused.
func (b *Budget) Shortages() uint64 { return b.shortages.Load() }

// largest returns the size of the largest reservation.
func (b *Budget) largest() int64 {
	if b.spare == nil {
		return b.Limit()
	}
	return max(b.Limit(), b.Limit()/2+b.spare.Limit())
}

// Used returns the bytes that are in use.
func (b *Budget) Used() int64 { return b.used.Load() }

// OnShortage sets a function that frees memory held by stalled clients. It is called at
// most once in reclaimInterval, possibly under the caller's locks, and must not block.
func (b *Budget) OnShortage(reclaim func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reclaim = reclaim
}

// SetPressure records whether the member as a whole is short of memory. If so, it frees the memory
// of stalled clients, although this budget may not be full.
func (b *Budget) SetPressure(pressed bool) {
	if b.pressed.Store(pressed); pressed && b.Used() > 0 {
		b.startReclaim()
	}
}

// UnderPressure returns the value of the last SetPressure.
func (b *Budget) UnderPressure() bool { return b.pressed.Load() }

// Add counts n bytes regardless of the limit, or releases them if n is negative.
func (b *Budget) Add(n int64) {
	b.used.Add(n)
	if n >= 0 || b.waiters.Load() == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.released != nil {
		close(b.released)
		b.released = nil
	}
}

// Admits reports whether a request that holds heldBytes, which were counted with Add,
// may continue.
func (b *Budget) Admits(heldBytes int64) bool {
	if b.used.Load() <= b.limitFor(heldBytes) {
		return true
	}
	b.reportShortage()
	return false
}

func (b *Budget) limitFor(heldBytes int64) int64 {
	if heldBytes <= SmallBytes {
		return b.Limit() + b.Limit()/4
	}
	return b.Limit()
}

// tryAcquire takes n bytes for a request that holds totalBytes afterward.
func (b *Budget) tryAcquire(n, totalBytes int64) bool {
	for limit := b.limitFor(totalBytes); ; {
		used := b.used.Load()
		if used+n > limit {
			b.reportShortage()
			return false
		}
		if b.used.CompareAndSwap(used, used+n) {
			return true
		}
	}
}

// acquire is like tryAcquire, but waits for memory until ctx is canceled or maxWait has passed.
func (b *Budget) acquire(ctx context.Context, n, totalBytes int64) error {
	if b.tryAcquire(n, totalBytes) {
		return nil
	}
	b.waiters.Add(1)
	defer b.waiters.Add(-1)
	timeout := time.NewTimer(maxWait)
	defer timeout.Stop()
	retry := time.NewTicker(reclaimInterval) // a holder may have stalled in the meantime
	defer retry.Stop()
	for {
		released := b.nextRelease()
		if b.tryAcquire(n, totalBytes) {
			return nil
		}
		select {
		case <-released:
		case <-retry.C:
		case <-timeout.C:
			return ErrExhausted
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (b *Budget) nextRelease() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.released == nil {
		b.released = make(chan struct{})
	}
	return b.released
}

func (b *Budget) reportShortage() {
	b.shortages.Add(1)
	b.startReclaim()
}

func (b *Budget) startReclaim() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.reclaim != nil && time.Since(b.reclaimed) >= reclaimInterval {
		b.reclaimed = time.Now()
		b.reclaim()
	}
}
