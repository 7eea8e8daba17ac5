package mvcc

import (
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// dump returns the complete index of a State.
func dump(s *State) []string {
	var out []string
	s.view.Cursor(s.view.Meta.Revision, index.AllKeys).Ascend(index.Interval{Unbounded: true},
		func(e *index.Entry) bool {
			// A tombstone is marked as followed only in the garbage queue.
			followed := !e.Dead() && e.GarbageAt(0).Followed()
			out = append(out, fmt.Sprint(e.Key, e.Revision(), e.Create, e.Version, e.ValueBytes(),
				e.Dead(), followed, e.Lease(), e.Older()))
			return true
		})
	for _, g := range []index.Garbage{s.superseded.Copy(), s.tombstones.Copy()} {
		out = append(out, fmt.Sprint(itemsOf(g), g.Compact(math.MaxInt64)))
	}
	return out
}

func itemsOf(g index.Garbage) (all []index.GarbageItem) {
	items := index.NewGarbageMerger(&g, new(index.Garbage))
	for item, ok := items.Next(); ok; item, ok = items.Next() {
		all = append(all, item)
	}
	return all
}

// sorted sorts the items for each compaction revision by their own revision, as a rebuild does. The
// Writer adds them in a different order.
func sorted(g index.Garbage) index.Garbage {
	all := itemsOf(g)
	g = index.Garbage{}
	g.AddAll(all)
	return g
}

// TestBuildInParts checks that a rebuilt index equals the original for any number of parts, whether
// the records were read from disk or collected.
func TestBuildInParts(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	db := openDB(t)
	s := openState(t, db, Options{})
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 300 {
		if i%20 == 0 {
			if err := db.Flush(); err != nil { // parts are split between SSTables
				t.Fatal(err)
			}
		}
		write(t, s, func(w *Writer) {
			for n := range 1 + random.IntN(5) {
				key := fmt.Appendf(nil, "key/%02d/%d", random.IntN(60), n)
				if random.IntN(10) == 0 { // some keys lack the dominant prefix
					key = []byte([]string{
						"a", "compact_rev_key", "key", "key/", "zz",
					}[random.IntN(5)])
				}
				if random.IntN(4) == 0 {
					if _, _, err := w.DeleteRange(key, nil, false); err != nil {
						t.Fatal(err)
					}
				} else {
					w.Put(key, make([]byte, random.IntN(20)), int64(random.IntN(3)))
				}
			}
		})
	}
	if err := db.Flush(); err != nil { // the record count comes from the SSTables
		t.Fatal(err)
	}
	s.superseded, s.tombstones = sorted(s.superseded), sorted(s.tombstones)
	want := dump(s)
	var wantLeased []string
	s.view.Active.AscendExisting(index.Interval{Unbounded: true}, func(e *index.Entry) bool {
		if e.Lease() != 0 {
			wantLeased = append(wantLeased, fmt.Sprint(e.Key, e.Lease()))
		}
		return true
	})
	check := func(how string, parts []index.Part) {
		again := buildFrom(t, s, parts)
		var leased []string
		must(t, again.view.EachLeased(func(key string, lease int64) {
			leased = append(leased, fmt.Sprint(key, lease))
		}))
		if !slices.Equal(leased, wantLeased) || len(leased) < 10 {
			t.Errorf("%s: %d keys with leases, want %d", how, len(leased), len(wantLeased))
		}
		if got := dump(again); !slices.Equal(got, want) || len(got) < 100 {
			t.Errorf("%s: %d keys, want %d", how, len(got), len(want))
		}
	}
	tables, err := record.Tables(db, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, minPart := range []int{1, 300, 1000} {
		parts, err := s.readParts(tables, minPart, &loadProgress{})
		if err != nil {
			t.Fatal(err)
		}
		check(fmt.Sprintf("read in %d parts", len(parts)), parts)
		parts = collect(t, db).parts(minPart)
		check(fmt.Sprintf("collected, in %d parts", len(parts)), parts)
	}
}

// TestPartsAreBalanced loads a database whose records are all in the last tenth of its revisions.
func TestPartsAreBalanced(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	s := openState(t, openDB(t), Options{})
	write(t, s, func(w *Writer) { w.BumpRevision(900) })
	for range 100 {
		write(t, s, func(w *Writer) { w.Put([]byte("key"), nil, 0) })
	}
	parts, err := s.readParts([]record.Table{
		{First: record.AppendKey(nil, Revision{Main: 902}), Records: 50},
		{First: record.AppendKey(nil, Revision{Main: 952}), Records: 50},
	}, 1, &loadProgress{})
	if err != nil || parts[0].Len() != 50 || parts[1].Len() != 50 {
		t.Errorf("got %d parts (%v), want two of 50 records", len(parts), err)
	}
}

// buildFrom returns a State like s whose index is built from the parts.
func buildFrom(t *testing.T, s *State, parts []index.Part) *State {
	again := &State{db: s.db, view: index.View{Active: index.NewLayer(), Meta: s.view.Meta}}
	must(t, (&loader{State: again}).build(parts))
	return again
}

// collect adds all records of db to a Collector.
func collect(t *testing.T, db pebbledb.DB) *Collector {
	t.Helper()
	it, err := db.NewIter(pebbledb.Bounds{})
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	g := new(Collector)
	for ok := it.First(); ok; ok = it.Next() {
		if err := g.Add(it.Key(), it.Value()); err != nil {
			t.Fatal(err)
		}
	}
	return g
}

func TestCollectorRejectsMalformedRecords(t *testing.T) {
	key := record.AppendKey(nil, Revision{Main: 2, Sub: 0})
	good := record.Append(nil, 2, record.Record{Key: []byte("a"), Create: 2, Version: 1})
	for _, c := range []struct {
		key, value []byte
		ok         bool
	}{
		{key, good, true}, {key, nil, false}, {key[:5], good, false},
		{[]byte("manything"), nil, true}, {nil, nil, false},
	} {
		if err := new(Collector).Add(c.key, c.value); (err == nil) != c.ok {
			t.Errorf("%x = %x: %v", c.key, c.value, err)
		}
	}
}
