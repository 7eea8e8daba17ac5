package faults

import (
	"testing"
	"time"
)

func TestBandwidth(t *testing.T) {
	s, l, now := new(Switch), &link{faults: LinkFaults{BytesPerSecond: 100_000}}, time.Unix(1, 0)
	for i := range 12 {
		sent, ok := s.transmit(l, 1000, now)
		if want := time.Duration(i+1) * 10 * time.Millisecond; ok != (i < 11) ||
			ok && sent.Sub(now) != want {
			t.Errorf("packet %d: sent after %v: %v", i, sent.Sub(now), ok)
		}
	}
}
