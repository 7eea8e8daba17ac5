package mvcc

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// writeAtRandom writes transactions that mostly change a few hot keys and occasionally other keys.
// Some transactions change several keys.
func writeAtRandom(t *testing.T, s *State, r *rand.Rand, transactions int) {
	t.Helper()
	write(t, s, func(w *Writer) {
		for range transactions {
			w.NextTxn()
			changes := 1
			if r.IntN(100) == 0 {
				changes = 2 + r.IntN(3)
			}
			for n := range changes {
				key := fmt.Appendf(nil, "%d hot %d", n, r.IntN(3))
				if r.IntN(150) == 0 {
					key = fmt.Appendf(nil, "%d cold %d", n, r.IntN(100))
				}
				if r.IntN(100) != 0 {
					w.Put(key, []byte("value"), int64(r.IntN(2)))
				} else if _, _, err := w.DeleteRange(key, nil, false); err != nil {
					t.Error(err)
				}
			}
		}
	})
}

// unneeded returns the number of records in Pebble, and the number of those that no readable
// revision needs.
func unneeded(t *testing.T, s *State) (records, without int) {
	t.Helper()
	all := pebbledb.Bounds{Lower: []byte{record.Prefix}}
	keys := s.view.Cursor(s.view.Meta.Compacted, index.AllKeys)
	err := record.Each(s.db.Reader, all, func(rev Revision, r record.Record) error {
		records++
		if !keeps(keys, rev, r) {
			without++
		}
		return nil
	})
	if err := errors.Join(err, keys.Failure()); err != nil {
		t.Fatal(err)
	}
	return records, without
}

// TestPruneRemovesExactlyCompactedRevisions checks this for any step size and with restarts in the
// middle of pruning. No deleted key may reappear, and no other record may be lost.
func TestPruneRemovesExactlyCompactedRevisions(t *testing.T) {
	for seed := range testrun.Size[uint64](8, 30) {
		r := rand.New(rand.NewPCG(seed, 1))
		db := openDB(t)
		s := openState(t, db, Options{})
		for range 15 {
			writeAtRandom(t, s, r, r.IntN(1000))
			if from := max(s.CompactRevision(), 0); from < s.Revision() {
				compactTo(t, s, from+1+r.Int64N(s.Revision()-from))
			}
			want := hashAt(t, s, 0)
			for steps, more := r.IntN(30), true; steps > 0 && more; steps-- {
				var err error
				if more, err = s.Prune(1 + r.IntN(200)); err != nil {
					t.Fatal(err)
				}
			}
			if r.IntN(3) == 0 {
				s = openState(t, db, Options{})
			}
			// so that tombstones are removed in a later round than the revisions they hide
			s.maxRemoval = 50 + r.IntN(500)
			if got := hashAt(t, s, 0); got != want {
				t.Fatalf("seed %d: during pruning, the hash is %+v, want %+v", seed, got, want)
			}
			if r.IntN(2) == 0 {
				continue
			}
			pruneAll(t, s)
			if _, done := s.Pruned(); !done {
				t.Errorf("seed %d: Pruned reports remaining work after Prune finished", seed)
			}
			if got := hashAt(t, s, 0); got != want {
				t.Fatalf("seed %d: the hash is %+v, want %+v", seed, got, want)
			}
			if records, without := unneeded(t, s); without > 0 || records == 0 {
				t.Fatalf("seed %d: %d of %d records are unneeded", seed, without, records)
			}
		}
	}
}

// TestRemovalIsSorted checks that the list ends up sorted for any sequence of additions, and that
// segment lengths decrease geometrically, which keeps merges cheap.
func TestRemovalIsSorted(t *testing.T) {
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 3))
		var r removal
		var want []removedChange
		for range rng.IntN(60) {
			from := len(r.list)
			for range rng.IntN(40) {
				r.list = append(r.list, removedChange{main: rng.Int64N(500), sub: rng.Uint32N(3)})
			}
			want = append(want, r.list[from:]...)
			r.sort(from)
			ends := append(slices.Clone(r.segments), len(r.list))
			for i := 2; i < len(ends); i++ {
				if before, last := ends[i-1]-ends[i-2], ends[i]-ends[i-1]; last == 0 ||
					before < 2*last {
					t.Fatalf("seed %d: a segment of %d revisions precedes one of %d", seed, before,
						last)
				}
			}
		}
		r.finish()
		slices.SortFunc(want, removedChange.compare)
		if !slices.Equal(r.list, want) {
			t.Fatalf("seed %d: %v, want %v", seed, r.list, want)
		}
	}
}

// TestPruneUsesRangeDeletion checks that a consecutive run of revisions takes one deletion.
func TestPruneUsesRangeDeletion(t *testing.T) {
	s := openState(t, openDB(t), Options{})
	write(t, s, func(w *Writer) {
		for i := range 10 * minRangeDeletion {
			w.NextTxn()
			w.Put([]byte("hot"), fmt.Append(nil, i), 0)
			w.Put([]byte("with it"), nil, 0)
		}
	})
	compactTo(t, s, s.Revision())
	for more := true; more; {
		from := len(s.removal.list)
		more = s.unindex(100)
		s.removal.sort(from)
	}
	s.removal.finish()
	n := countAdjacent(s.removal.list)
	if n != len(s.removal.list) || n != 2*(10*minRangeDeletion-1) {
		t.Errorf("the first run has %d of %d revisions", n, len(s.removal.list))
	}
	b := s.db.NewBatch()
	defer b.Close()
	if n, err := deleteRevisions(b, s.removal.list, 1); err != nil || n != len(s.removal.list) ||
		b.Count() != 1 {
		t.Errorf("%d operations delete %d revisions: %v", b.Count(), n, err)
	}
}

// keeps reports whether a record survives a compaction at the cursor's revision: it is either newer
// or needed to serve that revision.
func keeps(c *index.Cursor, rev Revision, r record.Record) bool {
	at := c.At
	if rev.Main > at {
		return true
	}
	if r.Tombstone {
		return rev.Main == at
	}
	e := c.Get(string(r.Key))
	if e == nil {
		return false
	}
	needed, exists := e.At(at)
	return exists && needed == rev
}
