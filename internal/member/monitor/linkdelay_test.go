package monitor

import (
	"testing"
	"time"
)

func TestLinkDelayIgnoresTheCPU(t *testing.T) {
	const ms = time.Millisecond
	var d linkDelay
	for i, round := range []struct{ shortest, cpuWait, want time.Duration }{
		{ms, 0, ms},
		{25 * ms, 15 * ms, ms}, {25 * ms, 15 * ms, ms}, // a busy machine
		{60 * ms, 5 * ms, ms}, {60 * ms, 2 * ms, 50 * ms}, // and a slow link
		{2 * ms, 0, 2 * ms}, {60 * ms, 0, 60 * ms}, // an idle machine
	} {
		d.record(round.shortest, round.cpuWait)
		if d.current != round.want {
			t.Errorf("round %d: got %v, want %v", i, d.current, round.want)
		}
	}
}
