package simdisk

import (
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// TestPebbleIsDeterministic runs Pebble without background work through flushes, explicit
// compactions and crashes, twice per seed. The disk changes must occur in the same order, and the
// same keys must survive. The exceptions are removals, which Pebble performs in a separate
// goroutine, and directory syncs, which it skips if it sees no change.
func TestPebbleIsDeterministic(t *testing.T) {
	for seed := range testrun.Size[uint64](5, 25) {
		first, second := pebbleRun(t, seed), pebbleRun(t, seed)
		if first != second {
			t.Fatalf("seed %d: first run\n%s\nsecond run\n%s", seed, first, second)
		}
	}
}

func pebbleRun(t *testing.T, seed uint64) string {
	rng := rand.New(rand.NewPCG(seed, 7))
	var mu sync.Mutex
	ops, sum := 0, fnv.New64a()
	var captured *FS
	captureAt := -1
	var d *FS
	hook := func(op Op) error {
		if !op.Kind.Changes() || op.Kind == OpRemove || op.Kind == OpSyncDir {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		ops++
		fmt.Fprintln(sum, op.Kind, op.Path)
		if captureAt == 0 {
			captured = d.Crash(rng, DrawLoss(rng))
		}
		captureAt--
		return nil
	}
	d = New(Options{LazyRemove: func(p string) bool {
		return strings.HasSuffix(p, ".sst") || strings.HasSuffix(p, ".log") ||
			strings.Contains(p, "MANIFEST-") || strings.Contains(p, "OPTIONS-")
	}, Hook: hook})
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
	must(d.MkdirAll("db", 0o755))
	_, err := step(d, []string{"syncdir", "/"}, io.Discard)
	must(err)
	var out strings.Builder
	for range 8 {
		db, err := pebble.Open("db", &pebble.Options{
			FS: d, DisableWAL: true, DisableAutomaticCompactions: true,
			L0StopWritesThreshold: 1 << 20, MemTableSize: 1 << 20, Logger: quiet{},
		})
		must(err)
		for range rng.IntN(60) {
			switch rng.IntN(12) {
			case 0:
				must(db.Flush())
			case 1:
				must(db.Compact(t.Context(), []byte("a"), []byte("z"), false))
			default:
				must(db.Set(fmt.Appendf(nil, "k%d", rng.IntN(40)), fmt.Append(nil, rng.Uint64()),
					pebble.NoSync))
			}
		}
		if rng.IntN(2) == 0 { // crash in the middle of a flush
			mu.Lock()
			captureAt = rng.IntN(12)
			mu.Unlock()
			must(db.Set([]byte("last"), fmt.Append(nil, rng.Uint64()), pebble.NoSync))
			must(db.Flush())
		}
		mu.Lock()
		next := captured
		captured, captureAt = nil, -1
		fmt.Fprintln(&out, ops, sum.Sum64())
		mu.Unlock()
		if next == nil {
			next = d.Crash(rng, DrawLoss(rng))
		}
		must(db.Close())
		mu.Lock()
		d = next
		mu.Unlock()
	}
	db, err := pebble.Open("db", &pebble.Options{FS: d, DisableWAL: true, Logger: quiet{}})
	must(err)
	it, err := db.NewIter(nil)
	must(err)
	for it.First(); it.Valid(); it.Next() {
		fmt.Fprintf(&out, "%s=%s ", it.Key(), it.Value())
	}
	must(it.Close())
	must(db.Close())
	return out.String()
}
