package host_test

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/host"
)

// TestPipeliningFollowsTheFeatureLevel proposes three commands while the leader is partitioned. At
// level 0, the last two must wait for the first, and then share an entry.
func TestPipeliningFollowsTheFeatureLevel(t *testing.T) {
	for level, wantEntries := range map[uint64]int{0: 2, 1: 3} {
		synctest.Test(t, func(t *testing.T) {
			g := newJournals(t, journal.inMemory)
			leader := g.run("a", journal{}, host.AtLevel(level, host.Config{}))
			g.run("b", journal{}, host.AtLevel(level, host.Config{}))
			g.settle()
			g.network.Cut("a", "b")
			var proposals sync.WaitGroup
			indexes := make([]host.Index, 3)
			for i := range indexes {
				proposals.Go(func() {
					var err error
					_, indexes[i], err = leader.ProposeIndexed(within(t), []byte("x"))
					if err != nil {
						t.Error(err)
					}
				})
				time.Sleep(10 * time.Millisecond) // fake time
			}
			g.network.Heal()
			proposals.Wait()
			if len(slices.Compact(slices.Clone(indexes))) != wantEntries {
				t.Errorf("level %d: indexes %v, want %d entries", level, indexes, wantEntries)
			}
		})
	}
}
