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
	// maxWait bounds the wait of a request that has no deadline.
	maxWait = 10 * time.Second
	// reclaimInterval is the minimum time between two calls of the function passed to OnShortage.
	reclaimInterval = time.Second
)

// Budget is an account in a number of bytes that requests share. It is safe for concurrent use.
type Budget struct {
	*shared
	held      atomic.Int64 // the account's part of used
	shortages atomic.Uint64
}

// shared is the state that all accounts of a budget have in common.
type shared struct {
	baseBytes atomic.Int64 // the limit before Extend
	limit     atomic.Int64
	used      atomic.Int64
	waiters   atomic.Int32
	// spare, if not nil, is memory that the process does not need at present. A reservation that is
	// larger than the budget takes half of the budget, and the rest from spare.
	spare   *Budget
	pressed atomic.Bool
	hosts   hosts

	mu         sync.Mutex
	released   chan struct{} // closed when bytes are released; nil if nothing waits
	reclaimers map[*Budget]func()
	reclaimed  time.Time
}

// New returns the first account of a budget of limitBytes.
func New(limitBytes int64) *Budget {
	b := &Budget{shared: &shared{reclaimers: map[*Budget]func(){}}}
	b.hosts.byName = map[string]holding{}
	b.Resize(limitBytes)
	return b
}

// NewWithSpare is like New for a budget that supports SetSpare.
func NewWithSpare(limitBytes int64) *Budget {
	b := New(limitBytes)
	b.spare = New(0)
	return b
}

// NewAccount returns another account in the same budget. When the budget is full, the accounts that
// hold the most are limited first.
func (b *Budget) NewAccount() *Budget { return &Budget{shared: b.shared} }

// SetSpare sets the memory that a reservation may borrow if it is larger than the budget. It does
// nothing while any is borrowed, because a measurement of the free memory then lacks that part.
func (b *Budget) SetSpare(freeBytes int64) {
	if b.spare.Used() == 0 {
		b.spare.limit.Store(freeBytes)
	}
}

// Extend sets the limit so that freeBytes more can be used, but to between one and three times the
// original limit.
func (b *Budget) Extend(freeBytes int64) {
	base := b.baseBytes.Load()
	b.limit.Store(min(max(min(b.Used(), b.Limit())+freeBytes, base), 3*base))
}

// Resize replaces the original limit. Existing reservations remain valid.
func (b *Budget) Resize(limitBytes int64) {
	b.baseBytes.Store(limitBytes)
	b.limit.Store(limitBytes)
}

// Limit returns the size of the budget in bytes.
func (b *Budget) Limit() int64 { return b.limit.Load() }

// NearlyFull reports whether new work should be held back, so that none has to be refused.
func (b *Budget) NearlyFull() bool { return b.Used() > b.baseBytes.Load()/4*3 }

// Shortages returns how often a request of the account has had to wait or was refused.
func (b *Budget) Shortages() uint64 { return b.shortages.Load() }

// largest returns the size of the largest reservation.
func (b *Budget) largest() int64 {
	if b.spare == nil {
		return b.Limit()
	}
	return max(b.Limit(), b.Limit()/2+b.spare.Limit())
}

// Used returns the bytes that all accounts use.
func (b *Budget) Used() int64 { return b.used.Load() }

// Held returns the bytes that this account uses.
func (b *Budget) Held() int64 { return b.held.Load() }

// OnShortage sets a function that frees the memory held by the account's stalled clients, until ctx
// is done. It is called at most once in reclaimInterval, possibly under the caller's locks, and
// must not block.
func (b *Budget) OnShortage(ctx context.Context, reclaim func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reclaimers[b] = reclaim
	context.AfterFunc(ctx, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.reclaimers, b)
	})
}

// SetPressure records whether the process as a whole is short of memory. If so, it frees the memory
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
	b.held.Add(n)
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

// limitFor returns the limit for a request that holds heldBytes. It is higher for a small request,
// and higher still for an account that holds little.
func (b *Budget) limitFor(heldBytes int64) int64 {
	switch limit := b.Limit(); {
	case max(b.Held(), heldBytes) <= limit/lightShare:
		return limit + limit/3
	case heldBytes <= SmallBytes:
		return limit + limit/4
	default:
		return limit
	}
}

// LimitWait returns a context for a wait for a resource. It ends with ctx or, if that has no
// deadline, after maxWait with the cause ErrExhausted.
func LimitWait(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, maxWait, ErrExhausted)
}

// tryAcquire takes n bytes, unless the budget's use would then exceed limit.
func (b *Budget) tryAcquire(n, limit int64) bool {
	for {
		used := b.used.Load()
		if used+n > limit {
			return false
		}
		if b.used.CompareAndSwap(used, used+n) {
			b.held.Add(n)
			return true
		}
	}
}

// acquire calls try, which takes memory, until it succeeds or ctx is done.
func (b *Budget) acquire(ctx context.Context, try func() bool) error {
	if try() {
		return nil
	}
	b.waiters.Add(1)
	defer b.waiters.Add(-1)
	retry := time.Tick(reclaimInterval) // a holder may have stalled in the meantime
	for {
		released := b.nextRelease()
		if try() {
			return nil
		}
		b.reportShortage()
		select {
		case <-released:
		case <-retry:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// take calls try, which takes memory. If mayWait is set, it retries for as long as LimitWait
// allows.
func (b *Budget) take(ctx context.Context, mayWait bool, try func() bool) error {
	if try() {
		return nil
	}
	if !mayWait {
		b.reportShortage()
		return ErrExhausted
	}
	ctx, cancel := LimitWait(ctx)
	defer cancel()
	return b.acquire(ctx, try)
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
	if time.Since(b.reclaimed) >= reclaimInterval {
		b.reclaimed = time.Now()
		for _, reclaim := range b.reclaimers {
			reclaim()
		}
	}
}

// Slots limits the number of something that one client holds. It is safe for concurrent use.
type Slots interface {
	// Acquire takes a slot without waiting, and reports whether there was one.
	Acquire() bool
	Release()
}
