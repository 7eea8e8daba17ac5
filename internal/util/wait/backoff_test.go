package wait

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoffDoublesUpToMax(t *testing.T) {
	b := Backoff{Min: time.Second, Max: 5 * time.Second, Jitter: true}
	first := make(map[time.Duration]bool)
	for range 100 {
		for i, seconds := range []time.Duration{1, 2, 4, 5, 5} {
			got, limit := b.Next(), seconds*time.Second
			if got > limit || got < limit/2 {
				t.Fatalf("delay %d is %v, want %v to %v", i, got, limit/2, limit)
			}
			if i == 0 {
				first[got] = true
			}
		}
		b.Reset()
	}
	if len(first) == 1 {
		t.Error("the delays have no jitter")
	}
}

func TestWaitStopsWithTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := Backoff{Min: time.Second, Max: time.Minute}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if !b.Wait(ctx) {
			t.Error("the first wait failed before the deadline")
		}
		if b.Wait(ctx) {
			t.Error("the second wait outlasted the deadline")
		}
	})
}
