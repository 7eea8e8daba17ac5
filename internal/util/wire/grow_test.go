package wire

import (
	"bytes"
	"testing"
)

func TestGrowKeepsTheContentAndSeldomMoves(t *testing.T) {
	const stepBytes, steps, maxMoves = 10_000, 1000, 40
	var b, want []byte
	moves := 0
	for i := range steps {
		before := cap(b)
		b = Grow(b, stepBytes)
		if cap(b)-len(b) < stepBytes {
			t.Fatalf("step %d has space for only %d bytes", i, cap(b)-len(b))
		}
		if cap(b) != before {
			moves++
		}
		step := bytes.Repeat([]byte{byte(i)}, stepBytes)
		b, want = append(b, step...), append(want, step...)
	}
	if !bytes.Equal(b, want) || moves > maxMoves {
		t.Errorf("equal %t after %d moves, want at most %d", bytes.Equal(b, want), moves, maxMoves)
	}
}
