package arena

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

func TestClonesDoNotOverlap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	arenas := []*Arena{nil, {}, {}}
	for range 3 { // the later rounds reuse the blocks
		var want, got [][]byte
		for n := range 300 {
			value := bytes.Repeat([]byte{byte(n)}, random.IntN(1<<random.IntN(19)))
			want = append(want, value)
			got = append(got, arenas[n%len(arenas)].Clone(value))
		}
		for _, clone := range got {
			_ = append(clone, 0xff) // must not reach the next clone
		}
		for n := range want {
			if !bytes.Equal(got[n], want[n]) {
				t.Fatalf("clone %d of %d bytes was overwritten", n, len(want[n]))
			}
		}
		arenas[1].Free()
		arenas[2].Free()
	}
}
