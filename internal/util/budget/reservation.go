package budget

import (
	"context"
	"math"
	"sync"
)

// Reservation is the memory that one request holds in a Budget. A nil Reservation has no limit. It
// is safe for concurrent use.
//
// A request waits for memory only while it holds no more than SmallBytes, because requests that
// hold large amounts while waiting for more could deadlock.
type Reservation struct {
	budget *Budget
	factor int64
	host   string

	mu       sync.Mutex
	held     int64 // taken from the budget
	borrowed int64 // taken from its spare memory
	used     int64 // invariant: used <= held+borrowed
}

// NewReservation returns an empty reservation in which each byte counts factor times,
// for requests whose data is copied or re-encoded.
func (b *Budget) NewReservation(factor int64) *Reservation {
	return b.NewReservationFor("", factor)
}

// NewReservationFor is like NewReservation for the request of a client host.
func (b *Budget) NewReservationFor(host string, factor int64) *Reservation {
	return &Reservation{budget: b, factor: factor, host: host}
}

// Free returns the bytes that the budget has left for the request at present.
func (r *Reservation) Free() int64 {
	if r == nil {
		return math.MaxInt64
	}
	return max(r.budget.Limit()-r.budget.Used(), 0) / r.factor
}

// Max returns the most bytes that the request can ever use.
func (r *Reservation) Max() int64 {
	if r == nil {
		return math.MaxInt64
	}
	return r.budget.largest() / r.factor
}

// Reserve sets aside n bytes for later calls of Use. On failure, it changes nothing and returns
// ErrTooLarge, ErrExhausted or the cause of ctx.
func (r *Reservation) Reserve(ctx context.Context, n int64) error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reserveLocked(ctx, n)
}

// Use charges n bytes that are about to be allocated. It fails as Reserve does.
func (r *Reservation) Use(ctx context.Context, n int64) error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.reserveLocked(ctx, n); err != nil {
		return err
	}
	r.used += n * r.factor
	return nil
}

// Refund undoes a charge of n bytes by Use, after the request has discarded them. The bytes stay
// reserved, so using them again does not wait.
func (r *Reservation) Refund(n int64) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	// If the request has ended in the meantime, Release has already undone the charge.
	r.used = max(r.used-n*r.factor, 0)
}

func (r *Reservation) reserveLocked(ctx context.Context, n int64) error {
	if n > (max(r.budget.largest(), r.held+r.borrowed)-r.used)/r.factor {
		return ErrTooLarge
	}
	if ctx.Err() != nil { // the request has ended, and nothing would release the bytes
		return context.Cause(ctx)
	}
	total := r.used + n*r.factor
	if total <= r.held+r.borrowed {
		return nil
	}
	held := total - r.borrowed
	if total > r.budget.Limit() && r.budget.spare != nil {
		held = max(r.held, r.budget.Limit()/2)
	}
	mayWait := r.held <= SmallBytes
	spare, borrowing := r.budget.spare, total-held-r.borrowed
	if borrowing != 0 {
		borrow := func() bool { return spare.tryAcquire(borrowing, spare.limitFor(total)) }
		if err := spare.take(ctx, mayWait, borrow); err != nil {
			return err
		}
	}
	if held != r.held {
		grow := func() bool { return r.budget.tryGrow(r.host, r.held, held, total) }
		if err := r.budget.take(ctx, mayWait, grow); err != nil {
			if borrowing > 0 {
				spare.Add(-borrowing)
			}
			return err
		}
	}
	r.held, r.borrowed = held, total-held
	return nil
}

// Overdraw charges n bytes regardless of the limit, for a response that must be sent.
// Other requests wait until it is released.
func (r *Reservation) Overdraw(n int64) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.budget.hosts.add(r.host, growth(r.held, r.held+n*r.factor))
	r.budget.Add(n * r.factor)
	r.held += n * r.factor
	r.used += n * r.factor
}

// Release returns all bytes to the budget. The reservation can be used again.
func (r *Reservation) Release() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.held > 0 {
		r.budget.hosts.add(r.host, growth(r.held, 0))
		r.budget.Add(-r.held)
	}
	if r.borrowed > 0 {
		r.budget.spare.Add(-r.borrowed)
	}
	r.held, r.borrowed, r.used = 0, 0, 0
}

type contextKey struct{}

// NewContext returns a context whose request charges its response to r.
func NewContext(ctx context.Context, r *Reservation) context.Context {
	return context.WithValue(ctx, contextKey{}, r)
}

// FromContext returns the reservation of ctx, or nil for a member's internal reads.
func FromContext(ctx context.Context) *Reservation {
	r, _ := ctx.Value(contextKey{}).(*Reservation)
	return r
}
