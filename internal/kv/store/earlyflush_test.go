package store

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

func TestSmallStoreKeepsSmallMemTables(t *testing.T) {
	testrun.RequireE2E(t)
	const largest, bytesPerSecond = 4 << 20, 200 << 10
	incompressible := func(key string) string { return markedValue(key)[:4<<10] }
	repeated := func(string) string { return strings.Repeat("v", 64<<10) }
	for _, c := range []struct {
		name      string
		value     func(key string) string
		puts      int
		isBurst   bool
		wantBytes int64
	}{
		{"trickle", incompressible, 2000, false, 1 << 20},
		{"burst", incompressible, 2000, true, largest},
		{"small tables", repeated, 600, false, largest},
	} {
		synctest.Test(t, func(t *testing.T) {
			opts := tolerantOptions(vfs.NewMem())
			opts.MemTableBytes = largest
			s := mustCreate(t, opts)
			defer mustClose(t, s)
			write := func() {
				for i := range c.puts {
					mustApply(t, s, put(fmt.Sprint(i), c.value(fmt.Sprint(i))))
					time.Sleep(time.Duration(len(c.value(""))) * time.Second / bytesPerSecond)
				}
			}
			if c.isBurst {
				write() // without upkeep, as if that were too slow
			}
			s.running.Go(s.upkeep.run)
			write()
			if got := s.fetchMetrics(s.current).memTableBytes; got != c.wantBytes {
				t.Errorf("%s: the memtable has %d bytes, want %d", c.name, got, c.wantBytes)
			}
			// Pebble's own flushes add a few small tables.
			if delay := s.upkeep.flushInterval(); delay > 5*time.Minute {
				t.Errorf("%s: the flush of a quiet store is delayed by %v", c.name, delay)
			}
			if n := s.current.monitor.stall.flushes.Load(); c.isBurst && n > 12 {
				t.Errorf("%s: %d flushes, although the memtable cannot shrink", c.name, n)
			}
		})
	}
}
