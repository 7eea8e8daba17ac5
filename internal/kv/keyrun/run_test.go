package keyrun

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func openDB(t testing.TB) pebbledb.DB {
	db, err := pebbledb.Open("db", &pebble.Options{FS: vfs.NewMem(), DisableWAL: true}, nil)
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	return db
}

// list is a Source.
type list []Change

func (l *list) Next() (c *Change, err error) {
	if len(*l) > 0 {
		c, *l = &(*l)[0], (*l)[1:]
	}
	return c, nil
}

func sorted(changes []Change) *list {
	return new(list(slices.SortedFunc(slices.Values(changes), func(a, b Change) int {
		return cmp.Or(slices.Compare(a.Key, b.Key), cmp.Compare(b.Main, a.Main),
			cmp.Compare(b.Sub, a.Sub))
	})))
}

// write writes a run, and returns it as Open reads it.
func write(t testing.TB, db pebbledb.DB, w *Writer) *Run {
	for {
		b := db.NewBatch()
		r, err := w.Step(b, 100)
		must(t, err, b.Commit(), b.Close())
		if r != nil {
			r, err = Open(db.Reader, r.ID)
			must(t, err)
			return r
		}
	}
}

func randomKey(r *rand.Rand) string { return fmt.Sprint("key", r.IntN(1<<r.IntN(8))) }

// randomHistory returns changes in revision order. A few keys have most of them.
func randomHistory(r *rand.Rand, revisions int64) (changes []Change) {
	exists := make(map[string]bool)
	for main := int64(1); main <= revisions; main++ {
		for sub := range uint32(1 + r.IntN(3)) {
			key := randomKey(r)
			c := Change{Key: []byte(key), Main: main, Sub: sub, Replaces: exists[key]}
			c.Deleted = c.Replaces && r.IntN(3) == 0
			if !c.Deleted {
				c.Create, c.Version, c.Lease = 1, 1+r.Int64N(9), r.Int64N(10)/9
				c.Value, c.ValueBytes, c.HasValue = c.Key, uint32(len(key)), true
			}
			exists[key], changes = !c.Deleted, append(changes, c)
		}
	}
	return changes
}

// lastChange returns the last change of a key up to a revision, or the zero value.
func lastChange(changes []Change, key string, main int64) (last Change) {
	for _, c := range changes {
		if string(c.Key) == key && c.Main <= main {
			last = c
		}
	}
	return last
}

// TestMergedRunAgainstHistory writes a history as several runs, merges them, and compares each
// kind of search with the history.
func TestMergedRunAgainstHistory(t *testing.T) {
	for seed := range testrun.Size[uint64](20, 500) {
		r, db := rand.New(rand.NewPCG(seed, 1)), openDB(t)
		const revisions = 300
		history, pageBytes := randomHistory(r, revisions), 1<<r.IntN(10)
		compacted := r.Int64N(revisions) * r.Int64N(2)
		var runs []*Run
		for rest := history; len(rest) > 0; {
			n := min(1+r.IntN(200), len(rest))
			for n < len(rest) && rest[n].Sub > 0 {
				n++
			}
			w := NewWriter(uint64(len(runs)), sorted(rest[:n]), compacted*r.Int64N(2), pageBytes)
			runs, rest = append(runs, write(t, db, w)), rest[n:]
		}
		run := write(t, db, NewWriter(1000, Merge(db.Reader, runs), compacted, pageBytes))
		run.KeepSections(r.Int64N(2000))

		var it Iterator
		it.Reset(run, db.Reader, Pages{})
		var keys []string
		var weights []int64 // before each key
		weight := int64(0)
		for it.Seek("", Newest); it.Valid(); it.SkipTo(keys[len(keys)-1], 0) {
			key := string(it.Key())
			want := lastChange(history, key, Newest)
			got := *it.Change()
			got.Replaces = want.Replaces // a compaction may change it
			if fmt.Sprint(got) != fmt.Sprint(want) {
				t.Fatalf("seed %d: got %v, want %v", seed, got, want)
			}
			keys, weights = append(keys, key), append(weights, weight)
			if !want.Deleted {
				weight++
			}
		}
		weights = append(weights, weight)
		for range 100 {
			key, main := randomKey(r), compacted+r.Int64N(revisions-compacted+1)
			i, has := slices.BinarySearch(keys, key)
			before := append([]string{""}, keys...)[i]
			if it.Find(key, Hash(key)) != has || it.WeightBefore(key) != weights[i] ||
				it.KeyBefore(key) != before {
				t.Fatalf("seed %d: wrong result of a search for %q", seed, key)
			}
			var got Change
			it.Seek(key, main)
			if it.IsAt(key) {
				got = *it.Change()
			}
			want := lastChange(history, key, main)
			if want.Deleted && want.Main < compacted {
				want = Change{}
			}
			if got.Main != want.Main || got.Sub != want.Sub || got.Deleted != want.Deleted {
				t.Fatalf("seed %d, %q at %d: got %v, want %v", seed, key, main, got, want)
			}
		}
		// Ascending searches continue from the position that any earlier call has left.
		var targets []string
		for range 100 {
			targets = append(targets, randomKey(r))
		}
		slices.Sort(targets)
		for _, key := range targets {
			if r.IntN(8) == 0 {
				it.KeyAhead(randomKey(r), r.IntN(2))
			}
			it.Resume(run, db.Reader)
			_, has := slices.BinarySearch(keys, key)
			found := it.Find(key, Hash(key))
			if found != has || (found && it.Main() != lastChange(history, key, Newest).Main) {
				t.Fatalf("seed %d: wrong result of an ascending search for %q", seed, key)
			}
			it.SkipTo(key, r.Int64N(revisions))
		}
		must(t, it.Err())
	}
}

func TestMayDeleteAfter(t *testing.T) {
	create := Change{Key: []byte("a"), Main: 5, Create: 5}
	tombstone := Change{Key: []byte("b"), Main: 5, Deleted: true, Replaces: true}
	db := openDB(t)
	creates := write(t, db, NewWriter(1, &list{create}, 0, 100))
	both := write(t, db, NewWriter(2, &list{create, tombstone}, 0, 100))
	got := []bool{creates.MayDeleteAfter(4), both.MayDeleteAfter(4), both.MayDeleteAfter(5)}
	if want := []bool{false, true, false}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestSelectedPagesAreReadAlone(t *testing.T) {
	var changes list
	for i := range int64(5000) {
		changes = append(changes, Change{Key: fmt.Appendf(nil, "%04d", i), Main: 1, Create: 1})
	}
	changes[1234].Main, changes[3456].Lease = 9, 7
	db := openDB(t)
	run := write(t, db, NewWriter(1, &changes, 0, 256))
	for want, selected := range map[string]Pages{
		"1234": {Since: 2}, "3456": {Leased: true}, "": {Leased: true, Until: "3000"},
	} {
		var it Iterator
		var keys []string
		it.Reset(run, db.Reader, selected)
		for it.Seek("", Newest); it.Valid(); it.Next() {
			keys = append(keys, string(it.Key()))
		}
		if it.Err() != nil || len(keys) > 40 || slices.Contains(keys, want) != (want != "") {
			t.Errorf("%+v: got %q and %v", selected, keys, it.Err())
		}
	}
}

func TestFilterHasFewFalsePositives(t *testing.T) {
	const keys = 20_000
	hashes := make([]uint64, keys)
	for i := range hashes {
		hashes[i] = Hash(fmt.Sprint("key", i))
	}
	f, wrong := newFilter(hashes), 0
	for i, hash := range hashes {
		if !f.mayHave(hash) {
			t.Fatalf("key %d is missing", i)
		}
		if f.mayHave(Hash(fmt.Sprint("other", i))) {
			wrong++
		}
	}
	if wrong > keys*15/1000 {
		t.Errorf("%d false positives in %d", wrong, keys)
	}
}

func TestIteratorForgetsThePageOfAnotherRun(t *testing.T) {
	var it Iterator
	for main := int64(1); main <= 2; main++ {
		db := openDB(t)
		run := write(t, db, NewWriter(1, &list{{Key: []byte("k"), Main: main}}, 0, 100))
		it.Resume(run, db.Reader)
		if !it.Find("k", Hash("k")) || it.Main() != main {
			t.Errorf("got revision %d and %v, want %d", it.Main(), it.Err(), main)
		}
	}
}

func TestListAndDelete(t *testing.T) {
	db := openDB(t)
	ids := []uint64{1, 1 + slots, slots - 1}
	for _, id := range ids {
		write(t, db, NewWriter(id, &list{{Key: []byte("k"), Main: 1}}, 0, 100))
	}
	b := db.NewBatch()
	must(t, Delete(b, ids[0]), b.Commit())
	if got, err := List(db.Reader); err != nil || !slices.Equal(got, ids[1:]) {
		t.Errorf("got %v and %v, want %v", got, err, ids[1:])
	}
	if _, err := Open(db.Reader, ids[0]); !errors.Is(err, ErrMissing) {
		t.Errorf("opening a deleted run returned %v", err)
	}
}

// FuzzRun replaces one record of a run. Every search must end, with a result or ErrMalformed.
func FuzzRun(f *testing.F) {
	db := openDB(f)
	write(f, db, NewWriter(1, sorted(randomHistory(rand.New(rand.NewPCG(1, 1)), 30)), 0, 128))
	var keys, values [][]byte
	records, err := db.NewIter(pebbledb.Bounds{})
	must(f, err)
	for records.First(); records.Valid(); records.Next() {
		f.Add(uint8(len(keys)), slices.Clone(records.Value()[1:]))
		keys = append(keys, slices.Clone(records.Key()))
		values = append(values, slices.Clone(records.Value()))
	}
	must(f, records.Close())
	f.Fuzz(func(t *testing.T, record uint8, value []byte) {
		i := int(record) % len(keys)
		must(t, db.Set(keys[i], value))
		defer func() { must(t, db.Set(keys[i], values[i])) }()
		run, err := Open(db.Reader, 1)
		if err == nil {
			var it Iterator
			it.Reset(run, db.Reader, Pages{})
			for it.Seek("", Newest); it.Valid() && it.Change() != nil; it.Next() {
			}
			it.Find("key1", Hash("key1"))
			it.KeyBefore("key2")
			it.KeyAhead("key0", 3)
			err = it.Err()
		}
		if err != nil && !errors.Is(err, ErrMalformed) {
			t.Error(err)
		}
	})
}

func TestMergeOfNoRunsIsEmpty(t *testing.T) {
	c, err := Merge(pebbledb.Reader{}, nil).Next()
	if err != nil {
		t.Fatal(err)
	}
	if c != nil {
		t.Fatalf("the merge returned %+v", c)
	}
}
