package sim

import "testing"

// BenchmarkSeed runs consecutive seeds with the in-memory state machine. The real store is slower.
func BenchmarkSeed(b *testing.B) {
	b.ReportAllocs()
	seed := uint64(0)
	for b.Loop() {
		seed++
		if r := runSeed(seed, Options{Store: StoreMemory}); r.Violation != "" {
			b.Fatal(r.Violation)
		}
	}
}
