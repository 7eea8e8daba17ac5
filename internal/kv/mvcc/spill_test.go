package mvcc

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"weak"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

func spillAll(t *testing.T, s *State) {
	t.Helper()
	for more, err := true, error(nil); more; {
		if more, err = s.Spill(); err != nil {
			t.Fatal(err)
		}
	}
}

// awkwardKey returns one of 84 keys that are prefixes of each other and have extreme bytes.
// Five are longer than a page.
func awkwardKey(r *rand.Rand) []byte {
	var key []byte
	for range 1 + r.IntN(3) {
		key = append(key, "\x00/a\xff"[r.IntN(4)])
	}
	if bytes.HasPrefix(key, []byte("a/")) {
		key = append(key, bytes.Repeat([]byte("z"), 1000)...)
	}
	return key
}

// randomValue returns a value that the disk index usually repeats.
func randomValue(r *rand.Rand) []byte {
	return bytes.Repeat([]byte{byte('a' + r.IntN(26))}, r.IntN(9)+r.IntN(5)/4*index.MaxInlineBytes)
}

// mutate applies writes and compactions that depend only on the seed and the content of s.
func mutate(t *testing.T, s *State, seed uint64) (seen []string) {
	r := rand.New(rand.NewPCG(seed, 2))
	see := func(results ...any) { seen = append(seen, fmt.Sprintf("%+v", results)) }
	write(t, s, func(w *Writer) {
		w.LeaseChanged = func(key string, old, new int64) { see(key, old, new) }
		w.UsageChanged = func(key string, change Usage) { see(key, change) }
		for range r.IntN(40) {
			key := awkwardKey(r)
			see(w.Get(key))
			see(w.Exists(key), w.Lease(key), w.Usage(key, awkwardKey(r)))
			prefix := string(key[:len(key)/2])
			if got, want := w.PrefixUsage(prefix),
				w.Usage(keyspace.PrefixRange(prefix)); got != want {
				t.Fatalf("prefix %q has the usage %+v, want %+v", prefix, got, want)
			}
			switch n := r.IntN(100); {
			case n == 0:
				w.NextTxn()
				from := w.s.view.Meta.Compacted
				_ = w.Compact(from + r.Int64N(w.Revision()-from+1)) // may be compacted already
			case n == 1 && r.IntN(4) == 0:
				see(w.DeleteRange([]byte{0}, []byte{0}, false))
			case n < 3:
				see(w.DeleteRange(key, awkwardKey(r), true))
			case n < 30:
				see(w.DeleteRange(key, nil, n%2 == 0))
			default:
				w.Put(key, randomValue(r), r.Int64N(2))
			}
			if r.IntN(3) > 0 {
				w.NextTxn()
			}
		}
	})
	return seen
}

// observe returns the results of every kind of read at a revision.
func observe(t *testing.T, s *State, at int64, seed uint64) (out []string) {
	r := rand.New(rand.NewPCG(seed, 3))
	add := func(results ...any) { out = append(out, fmt.Sprintf("%+v", results)) }
	addRange := func(res *Result, err error) {
		add(err)
		if err == nil {
			add(res.Count, res.More)
			for _, kv := range res.KVs {
				add(string(kv.Key), string(kv.Value))
				add(kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease)
			}
		}
	}
	for _, end := range [][]byte{nil, {0}, awkwardKey(r)} {
		req := &pb.RangeRequest{Key: awkwardKey(r), RangeEnd: end, Revision: at, Limit: r.Int64N(9)}
		addRange(s.Range(t.Context(), req))
		write(t, s, func(w *Writer) { addRange(w.Range(req)) })
		// The disk index knows the sizes of some older values, so the estimates can differ.
		req.KeysOnly = at < s.Revision()
		if at >= s.CompactRevision() {
			add(s.RangeBytes(req, 1<<30))
		}
		req.KeysOnly, req.SortOrder = false, pb.RangeRequest_SortOrder(r.IntN(3))
		add(s.Stream(t.Context(), req, 20, func(chunk *Result, _ bool) error {
			addRange(chunk, nil)
			return nil
		}))
		addRange(s.Range(t.Context(), &pb.RangeRequest{Key: req.Key}))
	}
	add(s.LogicalBytes(), s.HistoryBytes(), s.Keys())
	add(s.RevisionKeeping(r.Int64N(s.HistoryBytes() + 1)))
	add(s.HashAt(t.Context(), at, HashScope(r.IntN(2))))
	add(s.Deleted(DeletedRequest{From: string(awkwardKey(r)), Limit: 9}))
	before := at * r.Int64N(2)
	add(s.KeyHistory(HistoryRequest{Key: string(awkwardKey(r)), Before: before, Limit: 9}))
	list, err := s.Children(ListRequest{
		Delimiter: "/", From: string(awkwardKey(r)), Back: r.IntN(4), Revision: at, Limit: 9,
	})
	add(err)
	if err == nil {
		add(*list)
	}
	return out
}

// firstDifference describes the first result that differs, or returns "" if none does.
func firstDifference(got, want []string) string {
	for i := range max(len(got), len(want)) {
		if i == len(got) || i == len(want) || got[i] != want[i] {
			return fmt.Sprintf("result %d:\ngot  %.300q\nwant %.300q", i,
				got[i:min(i+1, len(got))], want[i:min(i+1, len(want))])
		}
	}
	return ""
}

// openWithLeases opens a State, and returns the keys that Open has reported as leased.
func openWithLeases(t *testing.T, db pebbledb.DB, opts Options) (s *State, leased []string) {
	opts.Leased = func(key string, lease int64) { leased = append(leased, fmt.Sprint(key, lease)) }
	s = openState(t, db, opts)
	slices.Sort(leased)
	return s, leased
}

// TestSpillChangesNoResult compares a State with one that has its whole index in memory. It reads
// and restarts between any steps of spilling, merging, pruning and summarizing.
func TestSpillChangesNoResult(t *testing.T) {
	testrun.RequireE2E(t)
	reached := make(map[string]int)
	count := func(what string, happened bool) {
		reached[what] += 0 // lists a case that never happens, too
		if happened {
			reached[what]++
		}
	}
	for seed := range testrun.Size[uint64](4, 300) {
		r := rand.New(rand.NewPCG(seed, 1))
		opts := Options{
			IndexBytes: 1 + r.Int64N(4096<<r.IntN(5)), SummaryBytes: 300, Verify: true,
			OnRebuild: func(cause error) { t.Errorf("seed %d: %v", seed, cause) },
		}
		want, s := openState(t, openDB(t), Options{}), openState(t, openDB(t), opts)
		s.db.SetCacheBytes(int64(seed % 2)) // with 1, scans and hashes bypass the block cache
		for step := range 40 {
			expectSame := func(got, want []string) {
				t.Helper()
				if diff := firstDifference(got, want); diff != "" {
					t.Fatalf("seed %d, step %d, %s", seed, step, diff)
				}
			}
			n := r.Uint64()
			expectSame(mutate(t, s, n), mutate(t, want, n))
			for range r.IntN(1 << r.IntN(9)) {
				must(t, randomStep(s, r))
			}
			count("reads during a spill", s.view.Frozen != nil)
			count("reads during a merge", s.mergingRuns > 0)
			count("reads of several runs", len(s.view.Disk.Runs) > 2)
			switch r.IntN(6) {
			case 0:
				count("interrupted removals", s.removal.fromDisk)
				count("interrupted runs", s.view.Frozen != nil || s.mergingRuns > 0)
				opts.BuildBytes, opts.ReadOnly = r.Int64N(3)*5000, true
				_, leased := openWithLeases(t, want.db, Options{ReadOnly: true})
				for _, opts.ReadOnly = range []bool{true, false} {
					must(t, s.db.Flush()) // Open estimates the number of records from the tables
					var got []string
					s, got = openWithLeases(t, s.db, opts)
					expectSame(got, leased)
				}
			case 1:
				pruneAll(t, s)
				if _, n := unneeded(t, s); n > 0 {
					t.Fatalf("seed %d, step %d: %d records were not pruned", seed, step, n)
				}
			}
			first := s.CompactRevision()
			for _, at := range []int64{
				first, first + r.Int64N(s.Revision()-first+1), s.view.Disk.Horizon - r.Int64N(2),
				s.Revision(),
			} {
				count("reads before the horizon", at >= first && at < s.view.Disk.Horizon)
				checkChanges(t, s, at, rand.New(rand.NewPCG(n, uint64(at))), awkwardKey)
				expectSame(observe(t, s, at, n), observe(t, want, at, n))
			}
		}
	}
	for what, n := range reached {
		if n < 2 {
			t.Errorf("only %d %s", n, what)
		}
	}
}

// randomStep takes one step of background work.
func randomStep(s *State, r *rand.Rand) (err error) {
	s.maxRemoval = 1 + r.IntN(200)
	switch r.IntN(8) {
	case 0:
		_, err = s.Summarize()
	case 1, 2:
		_, err = s.Prune(1 + r.IntN(12))
	case 3:
		_, err = s.Purge(s.CompactRevision() * int64(r.IntN(20)/19))
	default:
		_, err = s.Spill()
	}
	return err
}

// churn writes n revisions. Each sets the key "hot" to its number, and creates and deletes a key.
func churn(t *testing.T, s *State, n int) {
	write(t, s, func(w *Writer) {
		for range n {
			w.NextTxn()
			number := fmt.Append(nil, w.Revision()+1)
			w.Put([]byte("hot"), number, 0)
			w.Put(number, nil, 0)
			if _, _, err := w.DeleteRange(number, nil, false); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// putKeys writes the keys with the numbers [from, to), ten in each transaction, and calls KeepUp
// as the store does.
func putKeys(t *testing.T, s *State, from, to int) {
	for ; from < to; from += 10 {
		must(t, s.KeepUp())
		write(t, s, func(w *Writer) {
			for i := from; i < min(from+10, to); i++ {
				w.Put(numberedKey(i), fmt.Append(nil, i), 0)
			}
		})
	}
}

func numberedKey(i int) []byte { return fmt.Appendf(nil, "key/%06d", i) }

func TestLongVisitBypassesTheBlockCache(t *testing.T) {
	const keys = 50_000
	db := openDBWithoutCompactions(t)
	s := openState(t, db, Options{IndexBytes: 1 << 20})
	putKeys(t, s, 0, keys)
	must(t, db.Flush())
	usageWithCache := func(cacheBytes int64) (usage Usage, uses int64) {
		db.SetCacheBytes(cacheBytes)
		before := cacheUses(db)
		write(t, s, func(w *Writer) { usage = w.Usage(keyspace.PrefixRange("key/")) })
		return usage, cacheUses(db) - before
	}
	want, allUses := usageWithCache(1 << 30)
	got, uses := usageWithCache(1)
	if got != want || got.Keys != keys || uses > allUses/2 {
		t.Errorf("%+v with %d uses of the cache, want %+v with at most half of %d", got, uses, want,
			allUses)
	}
}

func TestPrefixUsageSkipsDeletedKeys(t *testing.T) {
	const keys = 50_000
	db := openDBWithoutCompactions(t)
	s := openState(t, db, Options{IndexBytes: 1 << 20})
	putKeys(t, s, 0, keys)
	must(t, db.Flush())
	db.SetCacheBytes(1 << 30)
	measure := func() (uses int64) {
		write(t, s, func(w *Writer) {
			before := cacheUses(db)
			got := w.PrefixUsage("key/")
			uses = cacheUses(db) - before
			if want := w.Usage(keyspace.PrefixRange("key/")); got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
		})
		return uses
	}
	allUses := measure()
	deleteAllBut := func(kept, end int) {
		write(t, s, func(w *Writer) {
			_, _, err := w.DeleteRange(numberedKey(10), numberedKey(end), false)
			must(t, err)
			w.NextTxn()
			w.Put(numberedKey(kept), nil, 0)
		})
	}
	deleteAllBut(keys/4, keys/2)
	measure()
	deleteAllBut(keys-1000, keys-10)
	if uses := measure(); uses > allUses*9/10 {
		t.Errorf("%d uses of the cache, and %d before the delete", uses, allUses)
	}
}

func TestSearchesKeepNoMergedRun(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // a pool has a part for each processor
	s := openState(t, openDB(t), Options{IndexBytes: 1 << 16})
	var runs []weak.Pointer[keyrun.Run]
	search := func() {
		_, err := s.view.FindAt("absent", s.Revision())
		must(t, err)
	}
	for keys := 0; len(s.view.Disk.Runs) >= len(runs); keys += 50 {
		runs = runs[:0]
		for _, r := range s.view.Disk.Runs {
			runs = append(runs, weak.Make(r))
		}
		search()
		putKeys(t, s, keys, keys+50)
		spillAll(t, s)
	}
	for range 5 { // a pool drops what two collections have found unused
		search()
		runtime.GC()
	}
	for i, w := range runs {
		if r := w.Value(); r != nil && !slices.Contains(s.view.Disk.Runs, r) {
			t.Errorf("merged run %d of %d is still in memory", i, len(runs))
		}
	}
}

// TestIndexIsBounded writes without a goroutine that calls Spill.
func TestIndexIsBounded(t *testing.T) {
	opts := Options{IndexBytes: 128 << 10, BuildBytes: 256 << 10}
	s := openState(t, openDB(t), opts)
	check := func(when string) {
		t.Helper()
		if s.IndexBytes() > opts.IndexBytes*5/4 || len(s.view.Disk.Runs) > tooManyRuns*5/4 {
			t.Fatalf("%s, the index has %d bytes and %d runs", when, s.IndexBytes(),
				len(s.view.Disk.Runs))
		}
	}
	const keys = 20_000
	for i := 0; i < keys; i += 100 {
		putKeys(t, s, i, i+100)
		churn(t, s, 10)
		check("while keys are written")
	}
	must(t, s.db.Flush())
	opts.OnLoadProgress = func(int, int) error { return errors.New("Open reads most records") }
	s = openState(t, s.db, opts)
	check("after a restart")
	must(t, s.db.DeleteRange(record.DiskIndexRecords()))
	opts.OnLoadProgress = nil
	s = openState(t, s.db, opts)
	check("after a start without the disk index")
	if s.Keys() != keys+1 {
		t.Errorf("%d keys, want %d", s.Keys(), keys+1)
	}

	sample, bytesEach, err := s.SampleHistory(1000)
	others := len(slices.DeleteFunc(sample, func(key string) bool { return key == "hot" }))
	if total := s.HistoryBytes(); err != nil || others < 600 || others > 720 ||
		1000*bytesEach < total*9/10 || 1000*bytesEach > total {
		t.Errorf("%d of 1000 samples of %d bytes are deleted keys, want two thirds of %d: %v",
			others, bytesEach, total, err)
	}
}

func deleteAndCompact(t *testing.T, s *State, key, end []byte) {
	write(t, s, func(w *Writer) {
		_, _, err := w.DeleteRange(key, end, false)
		w.BumpRevision(1)
		must(t, err, w.Compact(w.Revision()))
	})
	pruneAll(t, s)
}

func TestSmallIndexReturnsToMemory(t *testing.T) {
	opts := Options{IndexBytes: 64 << 10}
	s := openState(t, openDB(t), opts)
	putKeys(t, s, 0, 2000)
	deleteAndCompact(t, s, numberedKey(10), []byte{0})
	spillAll(t, s)
	s = openState(t, s.db, opts)
	from, to := record.DiskIndexRecords()
	found, err := index.HasKeys(s.db.Reader, pebbledb.Bounds{Lower: from, Upper: to})
	if found || err != nil || s.UsesDiskIndex() || s.Keys() != 10 {
		t.Errorf("the disk index of %d keys remains: %v", s.Keys(), err)
	}
}

func TestEmptyRunHidesNoKeys(t *testing.T) {
	s := openState(t, openDB(t), Options{IndexBytes: 64 << 10})
	putKeys(t, s, 0, 1000)
	deleteAndCompact(t, s, []byte{0}, []byte{0})
	spillAll(t, s)
	putKeys(t, s, 0, 300)
	r, err := s.Range(t.Context(), &pb.RangeRequest{
		Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true,
	})
	must(t, err)
	if r.Count != 300 || s.view.Disk.Runs[0].Changes != 0 || len(s.view.Disk.Runs) < 2 {
		t.Errorf("counted %d keys in %d runs", r.Count, len(s.view.Disk.Runs))
	}
}

// TestPurgeErasesValues matters because the disk index repeats small values.
func TestPurgeErasesValues(t *testing.T) {
	s := openState(t, openDB(t), Options{IndexBytes: 64 << 10})
	write(t, s, func(w *Writer) { w.Put([]byte("password"), []byte("secret"), 0) })
	putKeys(t, s, 0, 2000)
	deleteAndCompact(t, s, []byte("password"), nil)
	isStored := func() bool {
		it, err := s.db.NewIter(pebbledb.Bounds{})
		must(t, err)
		defer it.Close()
		for it.First(); it.Valid() && !bytes.Contains(it.Value(), []byte("secret")); it.Next() {
		}
		return it.Valid()
	}
	before := isStored()
	for more, err := true, error(nil); more; must(t, err) {
		more, err = s.Purge(s.CompactRevision())
	}
	if !before || isStored() {
		t.Errorf("the value is stored before Purge: %t; after it: %t", before, isStored())
	}
}

// TestRangeJumpsOverDeletedKeys reads the head of a queue.
func TestRangeJumpsOverDeletedKeys(t *testing.T) {
	s := openState(t, openDB(t), Options{IndexBytes: 256 << 10})
	const keys, head = 30_000, 29_321
	putKeys(t, s, 0, keys)
	write(t, s, func(w *Writer) {
		_, _, err := w.DeleteRange(numberedKey(1), numberedKey(head), false)
		must(t, err)
	})
	for _, where := range []string{"memory", "a run"} {
		var existing []string
		visited := 0
		err := s.view.AscendAt(index.Interval{Unbounded: true}, s.Revision(), index.WithoutValues,
			func(e *index.Entry) bool {
				visited++
				if !e.Dead() {
					existing = append(existing, e.Key)
				}
				return len(existing) < 2
			})
		want := []string{string(numberedKey(0)), string(numberedKey(head))}
		if err != nil || !slices.Equal(existing, want) || visited > keys/8 {
			t.Errorf("tombstones in %s: found %q after %d keys: %v", where, existing, visited, err)
		}
		spillAll(t, s)
	}
}

func TestHotKeyOnDiskIsCached(t *testing.T) {
	s := openState(t, openDB(t), Options{IndexBytes: 64 << 10})
	putKeys(t, s, 0, 2000)
	req := &pb.RangeRequest{Key: numberedKey(7)}
	for _, want := range []string{"7", "new"} {
		if r := s.RangeInMemory(req); r != nil {
			t.Fatalf("the key is in memory before it was read: %v", r.KVs)
		}
		_, err := s.Range(t.Context(), req)
		if r := s.RangeInMemory(req); err != nil || r == nil || string(r.KVs[0].Value) != want {
			t.Fatalf("got %v and %v, want %q", r, err, want)
		}
		write(t, s, func(w *Writer) { w.Put(req.Key, []byte("new"), 0) })
		putKeys(t, s, 2000, 3000)
	}
}

// TestCorruptIndexIsNeverServed removes each record of the disk index in turn.
func TestCorruptIndexIsNeverServed(t *testing.T) {
	opts := Options{IndexBytes: 16 << 10}
	fill := func() *State {
		s := openState(t, openDB(t), opts)
		putKeys(t, s, 0, 150)
		churn(t, s, 4)
		putKeys(t, s, 0, 50)
		spillAll(t, s)
		return s
	}
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
	intact := fill()
	want, err := intact.Range(t.Context(), all)
	must(t, err)
	from, to := record.DiskIndexRecords()
	it, err := intact.db.NewIter(pebbledb.Bounds{Lower: from, Upper: to})
	must(t, err)
	defer it.Close()
	rebuilt, rejected := 0, 0
	opts.OnRebuild = func(error) { rebuilt++ }
	for it.First(); it.Valid(); it.Next() {
		db := fill().db
		must(t, db.Delete(it.Key()))
		s, before := openState(t, db, opts), rebuilt
		got, err := s.Range(t.Context(), all)
		if errors.Is(err, ErrCorruptIndex) {
			rejected++
		} else if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("without record %q: %v, or other keys", it.Key(), err)
		}
		_, unverified := Open(db, Options{IndexBytes: opts.IndexBytes, Verify: true})
		if err != nil && rebuilt == before && !errors.Is(unverified, ErrCorruptIndex) {
			t.Errorf("without record %q, verification returns %v", it.Key(), unverified)
		}
	}
	if rebuilt == 0 || rejected == 0 {
		t.Errorf("%d indexes were rebuilt, and %d reads rejected", rebuilt, rejected)
	}
}

// TestRollbackDoesNotResurrectKeys runs a release that ignores the disk index in between.
func TestRollbackDoesNotResurrectKeys(t *testing.T) {
	for _, deletes := range []bool{false, true} {
		rebuilt := false
		opts := Options{IndexBytes: 16 << 10, OnRebuild: func(error) { rebuilt = true }}
		s := openState(t, openDB(t), opts)
		putKeys(t, s, 0, 500)
		header, closer, err := s.db.Get([]byte(index.DiskHeaderKey))
		must(t, err)
		header = bytes.Clone(header)
		must(t, closer.Close(), s.db.Delete([]byte(index.DiskHeaderKey)))

		older := openState(t, s.db, Options{ReadOnly: true}) // so that it leaves the runs
		putKeys(t, older, 0, 20)
		putKeys(t, older, 0, 20)
		deleteAndCompact(t, older, numberedKey(map[bool]int{true: 7, false: 999}[deletes]), nil)
		must(t, s.db.Set([]byte(index.DiskHeaderKey), header),
			s.db.Set([]byte("h"), []byte("its own")))

		opts.Verify = true
		s = openState(t, s.db, opts)
		pruneAll(t, s)
		at := s.Revision()
		if rebuilt != deletes || !slices.Equal(observe(t, s, at, 1), observe(t, older, at, 1)) {
			t.Errorf("with a deletion: %t; rebuilt: %t; %d keys", deletes, rebuilt, s.Keys())
		}
		if _, _, err := s.db.Get([]byte("h")); !errors.Is(err, pebbledb.ErrNotFound) {
			t.Errorf("the index of the older release remains: %v", err)
		}
	}
}

// TestOpenDistrustsVersions loads a history in which a key is created twice without a deletion.
func TestOpenDistrustsVersions(t *testing.T) {
	db, l := openDB(t), record.NewLoader(0, true)
	b := db.NewBatch()
	for main := int64(2); main < 100; main++ {
		key, value, err := l.Add(Change{Revision: Revision{Main: main}, KV: &mvccpb.KeyValue{
			Key: numberedKey(int(main % 50)), CreateRevision: main, ModRevision: main, Version: 1,
		}})
		must(t, err, b.Set(key, value))
	}
	_, err := l.Finish(b)
	must(t, err, b.Commit(), db.Flush())
	if s := openState(t, db, Options{IndexBytes: 4000, BuildBytes: 8000}); s.Keys() != 50 {
		t.Errorf("%d keys, want 50", s.Keys())
	}
}

// TestPruneFinishesBesideSpill lets the two race for the last step of each spill.
func TestPruneFinishesBesideSpill(t *testing.T) {
	s := openState(t, openDB(t), Options{IndexBytes: 64 << 10})
	putKeys(t, s, 0, 1000)
	for range 200 {
		putKeys(t, s, 0, 1)
		compactTo(t, s, s.Revision())
		var indexer sync.WaitGroup
		indexer.Go(func() {
			for worked := true; worked; {
				worked, _ = s.Spill() // Prune returns the error too
			}
		})
		pruneAll(t, s)
		indexer.Wait()
		if _, done := s.Pruned(); !done {
			t.Fatal("Prune has ended early")
		}
	}
}

// TestSpillAfterAbort checks that the disk index never includes changes that were not written.
func TestSpillAfterAbort(t *testing.T) {
	s := openState(t, openDB(t), Options{IndexBytes: 1})
	write(t, s, func(w *Writer) { w.Put([]byte("k"), nil, 0) })
	w := s.Begin(s.db.NewBatch())
	w.Put([]byte("k"), nil, 0)
	aborted := w.Abort()
	if _, err := s.Spill(); errors.Join(aborted, err) != nil {
		t.Fatal(aborted, err)
	}
	if got := openState(t, s.db, Options{Verify: true}).HistoryBytes(); got != 0 {
		t.Errorf("%d bytes of history, want none", got)
	}
}

func putAndDelete(t *testing.T, s *State, key []byte) {
	write(t, s, func(w *Writer) {
		w.Put(key, nil, 0)
		w.NextTxn()
		if _, _, err := w.DeleteRange(key, nil, false); err != nil {
			t.Fatal(err)
		}
	})
}

func TestSmallRangeOnDiskIsRecognized(t *testing.T) {
	const maxBytes = 32 << 10
	want, s := openState(t, openDB(t), Options{}),
		openState(t, openDB(t), Options{IndexBytes: 64 << 10})
	for _, s := range []*State{want, s} {
		write(t, s, func(w *Writer) { w.Put([]byte("large"), make([]byte, maxBytes), 0) })
		putKeys(t, s, 0, 3000)
	}
	for name, c := range map[string]struct {
		key, end []byte
		small    bool
	}{
		"a few keys":    {numberedKey(10), numberedKey(20), true},
		"no keys":       {[]byte("a"), []byte("b"), true},
		"many keys":     {numberedKey(10), numberedKey(2000), false},
		"a large value": {[]byte("l"), []byte("m"), false},
	} {
		if _, ok := s.SmallRangeBytes(c.key, c.end, maxBytes); ok {
			t.Errorf("%s: the size is known without the disk index", name)
		}
		wantBytes, _ := want.SmallRangeBytes(c.key, c.end, maxBytes)
		size, small := s.SmallRangeBytesOnDisk(c.key, c.end, maxBytes)
		if size != wantBytes || small != c.small {
			t.Errorf("%s: %d bytes, want %d; small: %t", name, size, wantBytes, small)
		}
	}
}
