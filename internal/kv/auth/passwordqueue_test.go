package auth

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
)

func TestLoginsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := &passwordQueue{maxWaiting: 4}
		var events []string
		login := func(ctx context.Context, user string) {
			go func() {
				switch err := q.acquire(ctx, []byte(user)); {
				case errors.Is(err, ErrBusy):
					user += " busy"
				case err != nil:
					user += " canceled"
				}
				events = append(events, user)
			}()
			synctest.Wait()
		}
		ctx, cancel := context.WithCancel(t.Context())
		login(ctx, "gone")
		cancel()
		synctest.Wait()
		for range 5 {
			login(t.Context(), "batch")
		}
		login(t.Context(), "root")
		for range 5 {
			q.release()
			synctest.Wait()
		}
		want := []string{
			"gone canceled", "batch busy", "batch busy", "batch", "root", "batch", "batch",
		}
		if !slices.Equal(events, want) || q.free != 1 || q.waiting != 0 {
			t.Errorf("got %q, with %d free and %d waiting", events, q.free, q.waiting)
		}
	})
}

// TestLoginDoesNotDisplaceAnEqualClient overflows the queue with two clients of two logins each.
func TestLoginDoesNotDisplaceAnEqualClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := &passwordQueue{maxWaiting: 3}
		var results [4]error
		for i, user := range []string{"a", "b", "b", "a"} {
			go func() { results[i] = q.acquire(t.Context(), []byte(user)) }()
			synctest.Wait()
		}
		for range q.maxWaiting {
			q.release()
		}
		synctest.Wait()
		if errors.Join(results[:3]...) != nil || !errors.Is(results[3], ErrBusy) {
			t.Errorf("got %v, want only the last login to fail", results)
		}
	})
}
