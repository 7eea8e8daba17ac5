package admission

import (
	"testing"

	"github.com/kvorum/kvorum/internal/raft/sizing"
)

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

func TestBlockCacheFollowsTheReads(t *testing.T) {
	const mib = 1 << 20
	l := &sizing.Limits{ValueCacheBytes: 32 * mib, BlockCacheBytes: 400 * mib}
	for name, c := range map[string]struct {
		sizer   cacheSizer
		missing bool
		wantMiB int64
	}{
		"rare misses":     {cacheSizer{0, 999 * mib, 200 * mib}, false, 2},
		"frequent misses": {cacheSizer{0, 999 * mib, 200 * mib}, true, 200},
		"other tenants":   {cacheSizer{0, 999 * mib, 800 * mib}, true, 100},
		"a small budget":  {cacheSizer{0, 10 * mib, 200 * mib}, true, 12},
		"pressure":        {cacheSizer{Shrinking, 999 * mib, 200 * mib}, true, 2},
	} {
		got := c.sizer.nextBlocks(MinCacheBytes, 200*mib, l, c.missing)
		if (got+mib/2)/mib != c.wantMiB {
			t.Errorf("%s: %d bytes, want %d MiB", name, got, c.wantMiB)
		}
	}
}

func TestIndexShare(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct{ othersMiB, members, wantMiB int64 }{
		"alone":             {0, 1, 200},
		"small neighbors":   {20, 10, 180},
		"a large neighbor":  {195, 10, 20},
		"very many tenants": {300, 1000, 1},
	} {
		if got := indexShare(200*mib, c.othersMiB*mib, int(c.members)); got != c.wantMiB*mib {
			t.Errorf("%s: %d bytes, want %d MiB", name, got, c.wantMiB)
		}
	}
}
