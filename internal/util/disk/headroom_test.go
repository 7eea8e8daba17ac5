package disk

import (
	"math/rand/v2"
	"testing"
)

func TestStepsComeInOrderAndOnlyBeyondHalfOfTheDisk(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 100_000 {
		sizeBytes := 1<<20 + rng.Int64N(1<<(20+rng.IntN(24)))
		h := Headroom{FreeBytes: rng.Int64N(sizeBytes >> rng.IntN(12))}
		h.UsedBytes = sizeBytes - h.FreeBytes
		h.DatabaseBytes = rng.Int64N(h.UsedBytes)
		const logBytes = 1 << 40
		steps := []bool{
			!h.IsHalfFree(), h.NeedsReclaim(), h.LogLimitBytes(logBytes) < logBytes, h.IsShort(),
			h.IsFull(),
		}
		for i := 1; i < len(steps); i++ {
			if steps[i] && !steps[i-1] {
				t.Fatalf("%+v takes the steps %v", h, steps)
			}
		}
		if (h.GrantBytes() == 0) != h.IsFull() || h.GrantBytes() > h.FreeBytes {
			t.Fatalf("%+v grants %d bytes", h, h.GrantBytes())
		}
	}
}

func TestSmallDatabaseOnALargeDiskHasASmallReserve(t *testing.T) {
	h := Headroom{FreeBytes: 80 << 20, UsedBytes: 1 << 40, DatabaseBytes: 10 << 20}
	if h.IsShort() {
		t.Errorf("writes are slowed, with a reserve of %d bytes", h.ReserveBytes())
	}
}
