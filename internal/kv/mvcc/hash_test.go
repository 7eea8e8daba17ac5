package mvcc

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

func hashAt(t *testing.T, s *State, rev int64) KeysHash {
	t.Helper()
	h, err := s.HashAt(t.Context(), rev, HashHistory)
	if err != nil {
		t.Fatalf("hash at %d: %v", rev, err)
	}
	return h
}

// writeSome writes revisions 2 to 13: each of three keys is put, deleted, and put twice more.
func writeSome(t *testing.T, s *State) {
	t.Helper()
	for i := range 12 {
		write(t, s, func(w *Writer) {
			key := fmt.Appendf(nil, "k%d", i%3)
			if i/3 != 1 {
				w.Put(key, fmt.Appendf(nil, "value %d", i), int64(i%2))
			} else if _, _, err := w.DeleteRange(key, nil, false); err != nil {
				t.Fatal(err)
			}
		})
	}
}

func compactTo(t *testing.T, s *State, rev int64) {
	t.Helper()
	write(t, s, func(w *Writer) {
		if err := w.Compact(rev); err != nil {
			t.Fatal(err)
		}
	})
}

func pruneAll(t *testing.T, s *State) {
	t.Helper()
	for more := true; more; {
		var err error
		if more, err = s.Prune(1); err != nil {
			t.Fatal(err)
		}
	}
}

// TestHashAtDependsOnlyOnContent checks, for every compaction revision, that the hash of each
// readable revision is the same before, during and after pruning, after a restart and after a later
// write. It also checks that consecutive revisions have different hashes.
func TestHashAtDependsOnlyOnContent(t *testing.T) {
	for compacted := int64(1); compacted <= 13; compacted++ {
		db := openDB(t)
		s := openState(t, db, Options{})
		writeSome(t, s)
		compactTo(t, s, compacted)
		all := func(s *State) (out []uint32) {
			for rev := max(compacted, 1); rev <= 13; rev++ {
				h := hashAt(t, s, rev)
				if h.Revision != rev || h.CompactRevision != compacted {
					t.Errorf("hash at %d: got %+v", rev, h)
				}
				out = append(out, h.Hash)
			}
			return out
		}
		want := all(s)
		for i, h := range want {
			if i > 0 && h == want[i-1] {
				t.Errorf("compacted %d: the hash at %d equals the hash at the previous revision",
					compacted,
					int64(i)+compacted)
			}
		}
		check := func(when string, s *State) {
			t.Helper()
			if got := all(s); fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("compacted %d: %s the hashes are %x, want %x", compacted, when, got, want)
			}
		}
		for more := true; more; {
			var err error
			if more, err = s.Prune(1); err != nil {
				t.Fatal(err)
			}
			check("while it is pruned", s)
		}
		check("after a restart", openState(t, db, Options{ReadOnly: true}))
		write(t, s, func(w *Writer) { w.Put([]byte("later"), nil, 0) })
		check("after a write", s)
	}
}

// TestRetainedHashIsUnchangedByCompaction checks that the HashRetained hash of any revision is the
// same after a compaction, during pruning and after a restart, and that each revision has a
// distinct hash.
func TestRetainedHashIsUnchangedByCompaction(t *testing.T) {
	needed := func(s *State, rev int64) uint32 {
		t.Helper()
		h, err := s.HashAt(t.Context(), rev, HashRetained)
		if err != nil || h.Revision != rev {
			t.Fatalf("hash at %d: %+v, %v", rev, h, err)
		}
		return h.Hash
	}
	const last = 13
	seen := make(map[uint32]int64)
	for rev := int64(2); rev <= last; rev++ {
		db := openDB(t)
		s := openState(t, db, Options{})
		writeSome(t, s)
		want, newest := needed(s, rev), needed(s, last)
		if before, found := seen[want]; found {
			t.Errorf("revisions %d and %d have the same hash", before, rev)
		}
		seen[want] = rev
		if rev > 4 {
			compactTo(t, s, rev-2)
			if got := needed(s, rev); got != want {
				t.Errorf("with %d compacted the hash at %d is %x, want %x", rev-2, rev, got, want)
			}
		}
		compactTo(t, s, rev)
		check := func(when string, s *State) {
			t.Helper()
			if got := needed(s, rev); got != want {
				t.Errorf("%s the hash at %d is %x, want %x", when, rev, got, want)
			}
			if got := needed(s, last); got != newest {
				t.Errorf("%s the newest hash is %x, want %x", when, got, newest)
			}
		}
		for more := true; more; {
			var err error
			if more, err = s.Prune(1); err != nil {
				t.Fatal(err)
			}
			check("while it is pruned", s)
		}
		check("after a restart", openState(t, db, Options{}))
	}
}

// TestHashAtDetectsCorruption checks that a modified or missing record changes the hash.
func TestHashAtDetectsCorruption(t *testing.T) {
	db := openDB(t)
	s := openState(t, db, Options{})
	writeSome(t, s)
	compactTo(t, s, 4)
	want := hashAt(t, s, 0).Hash
	key := record.AppendKey(nil, Revision{Main: 12})
	value, closer, err := db.Get(key)
	if err != nil {
		t.Fatal(err)
	}
	changed := append([]byte{}, value...)
	_ = closer.Close()
	changed[len(changed)-1] ^= 1
	if err := db.Set(key, changed); err != nil {
		t.Fatal(err)
	}
	if got := hashAt(t, s, 0).Hash; got == want {
		t.Error("a flipped bit did not change the hash")
	}
	if err := db.Delete(key); err != nil {
		t.Fatal(err)
	}
	if got := hashAt(t, s, 0).Hash; got == want {
		t.Error("a missing record did not change the hash")
	}
}

func TestHashAtUnavailableRevisions(t *testing.T) {
	s := openState(t, openDB(t), Options{})
	if h := hashAt(t, s, 0); h.Revision != 1 || h.CompactRevision != -1 || h.Newest != 1 {
		t.Errorf("hash of a new state: %+v", h)
	}
	writeSome(t, s)
	compactTo(t, s, 4)
	for rev, want := range map[int64]error{
		3: ErrCompacted, 4: nil, 13: nil, 14: ErrFutureRev, -1: nil,
	} {
		if _, err := s.HashAt(t.Context(), rev, HashHistory); !errors.Is(err, want) {
			t.Errorf("hash at %d: %v, want %v", rev, err, want)
		}
	}
	write(t, s, func(w *Writer) {
		for i := range index.CancelEvery {
			w.Put(fmt.Appendf(nil, "%d", i), nil, 0)
		}
	})
	ctx, cancel := context.WithCancelCause(t.Context())
	gone := errors.New("gone")
	cancel(gone)
	if _, err := s.HashAt(ctx, 0, HashHistory); !errors.Is(err, gone) {
		t.Errorf("with a canceled context: %v", err)
	}
}

// TestCompactANewState checks that, as in etcd, revision 0 can be compacted once and negative
// revisions cannot.
func TestCompactANewState(t *testing.T) {
	s := openState(t, openDB(t), Options{})
	for i, c := range []struct {
		rev  int64
		want error
	}{
		{-1, ErrCompacted}, {2, ErrFutureRev}, {0, nil}, {0, ErrCompacted}, {1, nil},
		{1, ErrCompacted},
	} {
		write(t, s, func(w *Writer) {
			if err := w.Compact(c.rev); !errors.Is(err, c.want) {
				t.Errorf("%d: compact %d: %v, want %v", i, c.rev, err, c.want)
			}
		})
	}
}

// TestTombstoneAtCompactionRevisionIsKept checks that such a tombstone stays in the index and on
// disk until a later compaction, whether or not the key is written again, and that a restart builds
// the same index.
func TestTombstoneAtCompactionRevisionIsKept(t *testing.T) {
	for name, again := range map[string]bool{"written again": true, "still deleted": false} {
		t.Run(name, func(t *testing.T) {
			db := openDB(t)
			s := openState(t, db, Options{})
			write(t, s, func(w *Writer) { w.Put([]byte("k"), []byte("1"), 0) }) // 2
			write(t, s, func(w *Writer) {                                       // 3
				if _, _, err := w.DeleteRange([]byte("k"), nil, false); err != nil {
					t.Fatal(err)
				}
			})
			write(t, s, func(w *Writer) { w.Put([]byte("other"), nil, 0) }) // 4
			if again {
				write(t, s, func(w *Writer) { w.Put([]byte("k"), []byte("2"), 0) }) // 5
			}
			compactTo(t, s, 3)
			pruneAll(t, s)
			revisions := func(s *State) string {
				e := s.view.Active.Existing("k")
				if e == nil {
					e = s.view.FindInMemory("k", s.view.Meta.Revision)
				}
				if e == nil {
					return "none"
				}
				return fmt.Sprint(e.Older(), e.Revision(), e.Dead())
			}
			want := "[] {3 0} true"
			if again {
				want = "[{3 0 true}] {5 0} false"
			}
			if got := revisions(s); got != want {
				t.Errorf("the index has %s, want %s", got, want)
			}
			if got := revisions(openState(t, db, Options{ReadOnly: true})); got != want {
				t.Errorf("after a restart the index has %s, want %s", got, want)
			}
			if _, closer, err := db.Get(record.AppendKey(nil, Revision{Main: 3})); err != nil {
				t.Errorf("tombstone record: %v", err)
			} else {
				_ = closer.Close()
			}
			compactTo(t, s, 4)
			pruneAll(t, s)
			want = "none"
			if again {
				want = "[] {5 0} false"
			}
			if got := revisions(s); got != want {
				t.Errorf("after the next compaction the index has %s, want %s", got, want)
			}
			if _, _, err := db.Get(record.AppendKey(nil, Revision{Main: 3})); !errors.Is(err,
				pebbledb.ErrNotFound) {
				t.Errorf("tombstone record after the next compaction: %v", err)
			}
		})
	}
}

// TestHashFromTables compares the two ways of reading, on several tables and a memtable.
func TestHashFromTables(t *testing.T) {
	db := openDBWithoutCompactions(t)
	s := openState(t, db, Options{Readers: 2})
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range 60 {
		if i%7 == 0 {
			must(t, db.Flush())
		}
		write(t, s, func(w *Writer) {
			for _, n := range rng.Perm(20_000)[:300] {
				w.Put(numberedKey(n), numberedKey(i), 0)
			}
		})
	}
	hashWithCache := func(cacheBytes int64) (hash uint32, uses int64) {
		db.SetCacheBytes(cacheBytes)
		before := cacheUses(db)
		h, err := s.HashAt(t.Context(), 0, HashRetained)
		must(t, err)
		return h.Hash, cacheUses(db) - before
	}
	want, allUses := hashWithCache(1 << 30)
	got, uses := hashWithCache(4096)
	if got != want || uses >= allUses {
		t.Errorf("hash %x with %d uses of the cache, want %x with fewer than %d", got, uses, want,
			allUses)
	}
}
