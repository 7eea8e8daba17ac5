package budget

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

const mib = 1 << 20

func TestReservations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx, shortages := New(4*mib), t.Context(), 0
		b.OnShortage(t.Context(), func() { shortages++ })
		first, second := b.NewReservation(1), b.NewReservation(2)
		expect := func(what string, err, want error) {
			t.Helper()
			if !errors.Is(err, want) {
				t.Fatalf("%s: got %v, want %v", what, err, want)
			}
		}
		expect("more than the budget", second.Use(ctx, 2*mib+1), ErrTooLarge)
		expect("reserve everything", first.Reserve(ctx, 4*mib), nil)
		expect("use what was reserved", first.Use(ctx, 4*mib), nil)
		expect("use more", first.Use(ctx, 1), ErrTooLarge)
		expect("a small request", second.Use(ctx, SmallBytes/2), nil)

		began := time.Now()
		expect("a large request", second.Use(ctx, mib), ErrExhausted)
		if waited := time.Since(began); waited != maxWait || shortages < 2 {
			t.Errorf("waited %v and reported %d shortages", waited, shortages)
		}

		began = time.Now()
		time.AfterFunc(time.Millisecond, first.Release)
		expect("a large request after a release", second.Use(ctx, mib), nil)
		expect("another one", first.Use(ctx, mib), nil)
		expect("growth of a large request", first.Use(ctx, mib), ErrExhausted)
		if waited := time.Since(began); waited != time.Millisecond {
			t.Errorf("waited %v, want only the time until the release", waited)
		}
		first.Release()
		second.Release()
		if b.Used() != 0 {
			t.Errorf("%d bytes were not released", b.Used())
		}
	})
}

func TestLargestAccountIsLimitedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		large := New(16 * mib)
		small, reclaimed := large.NewAccount(), false
		small.OnShortage(t.Context(), func() { reclaimed = true })
		large.Add(20 * mib)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := small.NewReservation(1).Use(ctx, mib); err != nil || small.Held() != mib {
			t.Errorf("the small account holds %d bytes: %v", small.Held(), err)
		}
		err := large.NewReservation(1).Use(ctx, 1)
		if !errors.Is(err, context.DeadlineExceeded) || !reclaimed {
			t.Errorf("got %v, want a wait until the deadline; reclaimed: %t", err, reclaimed)
		}
	})
}
