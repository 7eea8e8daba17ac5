package integrity

import (
	"testing"
	"time"
)

func TestScrubPause(t *testing.T) {
	const ms, bytes = time.Millisecond, scrubBytesPerSecond / 8
	for _, c := range []struct {
		concurrent   int64
		worked, want time.Duration
	}{
		{1, ms, 124 * ms}, {100, ms, 12499 * ms}, // the rate
		{1, 20 * ms, 180 * ms}, {2, 20 * ms, 380 * ms}, // a busy disk
		{20, time.Minute, maxScrubPause}, // a stalled process
	} {
		if got := scrubPause(bytes, c.worked, c.concurrent); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
