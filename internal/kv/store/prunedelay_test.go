package store

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestFrequentCompactionsArePrunedTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var urgent atomic.Bool
		opts := testOptions(vfs.NewMem())
		opts.Deterministic, opts.DelayPruning, opts.PruneUrgently = false, true, urgent.Load
		s := mustCreate(t, opts)
		defer mustClose(t, s)
		const keys = 64
		value := strings.Repeat("v", minDelayedDatabaseBytes/keys)
		overwrite := func(n int) {
			for i := range n {
				mustApply(t, s, put(fmt.Sprint(i), value))
			}
			mustApply(t, s, compact(s.Revision()))
			time.Sleep(time.Second / 2)
		}
		for _, c := range []struct {
			name string
			end  func()
		}{
			{"a small database", func() { overwrite(1); overwrite(1); overwrite(1) }},
			{"the interval", func() { time.Sleep(pruneInterval) }},
			{"enough to free", func() { overwrite(keys / 2) }},
			{"memory pressure", func() {
				urgent.Store(true)
				defer urgent.Store(false)
				time.Sleep(delayCheckInterval)
			}},
			{"a physical compaction", func() {
				ctx, cancel := context.WithTimeout(t.Context(), delayCheckInterval/4)
				defer cancel()
				if err := s.AwaitPruning(ctx); err != nil {
					t.Fatal(err)
				}
			}},
			{"a backup", func() {
				s.FinishDelayedPruning(t.Context())
				e, err := s.Export()
				if err != nil {
					t.Fatal(err)
				}
				defer e.Close()
				if _, pruned := e.Compacted(); !pruned {
					t.Error("the backup has compacted revisions")
				}
			}},
			{"an idle period", func() { time.Sleep(2 * pruneInterval); overwrite(1) }},
		} {
			if c.end(); s.Pruning() {
				t.Fatalf("pruning is delayed despite %s", c.name)
			}
			if s.SizeBytes() < minDelayedDatabaseBytes {
				overwrite(keys)
			}
			if overwrite(1); !s.Pruning() {
				t.Fatalf("pruning is not delayed after %s", c.name)
			}
		}
	})
}

func TestPruningIsNotDelayedByDefault(t *testing.T) {
	s := mustCreate(t, testOptions(vfs.NewMem()))
	defer mustClose(t, s)
	mustApply(t, s, put("large", strings.Repeat("v", minDelayedDatabaseBytes)))
	for range 4 * pruneStepSize {
		mustApply(t, s, put("small", "v"))
	}
	mustApply(t, s, compact(s.Revision()))
	for _, enabled := range []bool{false, true} {
		s.opts.DelayPruning = enabled
		if delay := s.pruningDelay(pruneInterval); (delay > 0) != enabled {
			t.Errorf("DelayPruning=%t: the delay is %v", enabled, delay)
		}
	}
}
