package mvcc

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
)

// checkChanges compares Changes and Events for a random selection with a scan of the records.
func checkChanges(t *testing.T, s *State, from int64, r *rand.Rand, key func(*rand.Rand) []byte) {
	t.Helper()
	start, end := key(r), [][]byte{nil, {0}, key(r)}[r.IntN(3)]
	of := Selection{Key: string(start), End: string(end), NoPut: r.IntN(5) == 0,
		NoDelete: r.IntN(5) == 0}
	from, limit := max(from, 1), 1+r.IntN(1<<r.IntN(9))
	to := from + r.Int64N(s.Revision()-from+1)
	s.source.Effort.ChangeWork = 1 << r.IntN(19)
	if from < s.CompactRevision() {
		if _, _, err := s.Changes(of, from, to, limit); !errors.Is(err, ErrCompacted) {
			t.Fatalf("from the compacted revision %d: %v", from, err)
		}
		return
	}
	// Pruning may or may not have removed a change that the compaction revision itself replaced.
	var got, want []Revision
	last, replaced := make(map[string]Revision), make(map[Revision]bool)
	err := record.Each(s.db.Reader, record.UpTo(to), func(rev Revision, r record.Record) error {
		if rev.Main == s.CompactRevision() {
			replaced[last[string(r.Key)]], last[string(r.Key)] = true, rev
		}
		filtered := (r.Tombstone && of.NoDelete) || (!r.Tombstone && of.NoPut)
		if rev.Main >= from && index.IntervalOf(start, end).Contains(string(r.Key)) && !filtered {
			want = append(want, rev)
		}
		return nil
	})
	for at := from; at <= to && err == nil; {
		changes, next, err := s.Changes(of, at, to, limit)
		if err != nil || next <= at || next > to+1 ||
			(len(changes) > limit && changes[limit-1].Main != changes[len(changes)-1].Main) {
			t.Fatalf("%d to %d, limit %d: %v, next %d, %v", at, to, limit, changes, next, err)
		}
		for at = next; len(changes) > 0; {
			events, n, err := s.Events(changes, 1+r.IntN(2000))
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range events {
				got = append(got, e.Revision)
			}
			changes = changes[n:]
		}
	}
	optional := func(rev Revision) bool { return replaced[rev] }
	got, want = slices.DeleteFunc(got, optional), slices.DeleteFunc(want, optional)
	if err != nil || !slices.Equal(got, want) {
		t.Fatalf("%#v from %d to %d, %+v: %v\ngot  %v\nwant %v", of, from, to, s.view.Disk, err,
			got,
			want)
	}
}

// TestChangesOfManyKeys covers trees of several levels. TestSpillChangesNoResult covers the rest.
func TestChangesOfManyKeys(t *testing.T) {
	r, s := rand.New(rand.NewPCG(1, 1)), openState(t, openDB(t), Options{})
	key := func(r *rand.Rand) []byte { return fmt.Appendf(nil, "key/%d", r.IntN(9000)) }
	for step := range 30 {
		before := s.Revision()
		write(t, s, func(w *Writer) {
			for range []int{1500, 20, 2}[step%3] {
				w.Put(key(r), nil, 0)
				w.NextTxn()
			}
			start := key(r)[:5]
			if _, _, err := w.DeleteRange(start, append(start, '3'), false); err != nil {
				t.Fatal(err)
			}
		})
		if step%7 == 6 {
			s = openState(t, s.db, Options{})
		}
		must(t, s.view.Active.Check())
		for range 5 {
			checkChanges(t, s, before, r, key)
		}
	}
}

// TestChangesIgnoreOtherWrites checks that a search costs nothing for the changes of other keys,
// nor for the unchanged keys of its range. A search that runs out of work ends early.
func TestChangesIgnoreOtherWrites(t *testing.T) {
	for _, indexBytes := range []int64{0, 10_000} {
		s := openState(t, openDB(t), Options{IndexBytes: indexBytes})
		write(t, s, func(w *Writer) {
			for i := range 5000 {
				w.Put(fmt.Appendf(nil, "quiet/%04d", i), nil, 0)
			}
			for i := range 5000 {
				w.NextTxn()
				w.Put(fmt.Appendf(nil, "other/%d", i%100), nil, 0)
				if i == 1000 {
					w.Put([]byte("quiet/0007"), nil, 0)
				}
			}
		})
		spillAll(t, s)
		s.source.Effort.ChangeWork = 200
		if busy, _, err := s.Changes(Selection{Key: "other/1"}, 3, 5002, 99); len(busy) != 50 {
			t.Errorf("found %d changes of a busy key, %v", len(busy), err)
		}
		for _, of := range []Selection{{Key: "quiet/0007"}, {Key: "quiet/", End: "quiet0"}} {
			changes, next, err := s.Changes(of, 3, s.Revision(), 10)
			if !slices.Equal(changes, []Revision{{Main: 1003, Sub: 1}}) || next != s.Revision()+1 ||
				(s.view.Disk.Horizon > 1003) != (indexBytes > 0) {
				t.Errorf("%+v, %+v: %v, next %d, %v", of, s.view.Disk, changes, next, err)
			}
		}
	}
}

// TestEventsAtTheCompactionRevision distinguishes a pruned change from a lost record.
func TestEventsAtTheCompactionRevision(t *testing.T) {
	s := openState(t, openDB(t), Options{})
	write(t, s, func(w *Writer) {
		w.Put([]byte("k"), []byte("replaced"), 0)
		w.Put([]byte("k"), []byte("retained"), 0)
	})
	at := s.Revision()
	putKeys(t, s, 0, 1)
	write(t, s, func(w *Writer) { must(t, w.Compact(at)) })
	pruneAll(t, s)
	changes := []Revision{{Main: at}, {Main: at, Sub: 1}}
	events, n, err := s.Events(changes, 1<<20)
	must(t, err)
	if n != 2 || len(events) != 1 || events[0].Revision != changes[1] {
		t.Fatalf("%d changes have the events %+v, want only the second", n, events)
	}

	must(t, s.db.Delete(record.AppendKey(nil, changes[1])))
	if _, _, err := s.Events(changes, 1<<20); !errors.Is(err, record.ErrPruned) {
		t.Errorf("got %v for a lost record, want %v", err, record.ErrPruned)
	}
}
