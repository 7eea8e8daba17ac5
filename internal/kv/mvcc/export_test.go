package mvcc

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
)

// TestEncodeChangesFromTables compares the two ways of reading a snapshot whose database has since
// changed, with unflushed records and deletions.
func TestEncodeChangesFromTables(t *testing.T) {
	var cachedUses, directUses int64
	for seed := range uint64(12) {
		rng := rand.New(rand.NewPCG(seed, 2))
		db := openDBWithoutCompactions(t)
		s := openState(t, db, Options{})
		var revision, compacted int64
		change := func(steps int) {
			for range steps {
				write(t, s, func(w *Writer) {
					if rng.IntN(100) == 0 {
						w.BumpRevision(1000)
					}
					for _, n := range rng.Perm(300)[:1+rng.IntN(60)] {
						w.Put(numberedKey(n), fmt.Appendf(nil, "%2000d", rng.Int()), 0)
					}
					revision = w.Revision()
				})
				switch n := rng.IntN(100); {
				case n < 10:
					must(t, db.Flush())
				case n < 12 && compacted < revision:
					compacted += 1 + rng.Int64N(revision-compacted)
					compactTo(t, s, compacted)
					pruneAll(t, s)
				}
			}
		}
		change(100)
		snapshot := db.NewSnapshot()
		change(rng.IntN(2) * 30)
		export := func(detail Detail, cacheBytes int64, uses *int64) (all string) {
			db.SetCacheBytes(cacheBytes)
			*uses -= cacheUses(db)
			encode := func(b []byte, c Change) []byte {
				return fmt.Appendf(b, "%v %s %s\n", c.Revision, c.KV.Key, bytes.TrimSpace(c.KV.Value))
			}
			must(t, EncodeChanges(snapshot.Reader, detail, 2, encode, func(b []byte) error {
				all += string(b)
				return nil
			}))
			*uses += cacheUses(db)
			return all
		}
		for _, detail := range []Detail{Values, ValueSizes} {
			want, got := export(detail, 1<<30, &cachedUses), export(detail, 2, &directUses)
			if got != want {
				t.Errorf("seed %d: got %d bytes, want %d", seed, len(got), len(want))
			}
		}
		must(t, snapshot.Close())
	}
	if directUses > cachedUses*9/10 {
		t.Errorf("%d uses of the cache, want a tenth fewer than %d", directUses, cachedUses)
	}
}
