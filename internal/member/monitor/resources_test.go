package monitor

import (
	"testing"
	"time"
)

func TestCounterHistory(t *testing.T) {
	var h counterHistory
	for minute, c := range []struct{ value, want uint64 }{
		{7, 0}, {9, 2}, {10, 3}, {0, 3}, {10, 1}, {10, 0}, {11, 1},
	} {
		now := time.Unix(60*int64(minute), 0)
		if got := h.increase(now, c.value, 2*time.Minute); got != c.want {
			t.Errorf("minute %d: got %d, want %d", minute, got, c.want)
		}
	}
}
