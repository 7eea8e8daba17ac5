package admission

import "testing"

func TestOnlyFrequentMissesGrowTheCaches(t *testing.T) {
	for _, c := range []struct {
		name   string
		misses []int // in each sample
		want   int   // samples after which the caches grow
	}{
		{"one page a second", []int{600, 100, 100, 100, 600, 100, 100, 100, 600}, 0},
		{"steady reads", []int{1000, 1000, 1000, 1000, 1000}, 3},
		{"one long list", []int{50_000, 0, 0}, 1},
		{"the counter is reset", []int{400, -390, 10}, 0},
	} {
		var sizes caches
		total, got := 0, 0
		for _, n := range c.misses {
			if total += n; sizes.sampleValueMisses(uint64(total)) {
				got++
			}
		}
		if got != c.want {
			t.Errorf("%s: the caches grew %d times, want %d", c.name, got, c.want)
		}
	}
}
