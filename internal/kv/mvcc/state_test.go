package mvcc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/read"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

func openDB(t *testing.T) pebbledb.DB {
	t.Helper()
	return openDBWith(t, &pebble.Options{})
}

// openDBWithoutCompactions is for tests that count the uses of the block cache. A compaction uses
// it too, and replaces the tables that a read would take directly.
func openDBWithoutCompactions(t *testing.T) pebbledb.DB {
	t.Helper()
	return openDBWith(t, &pebble.Options{
		DisableAutomaticCompactions: true, L0StopWritesThreshold: 1000,
	})
}

func cacheUses(db pebbledb.DB) int64 {
	cache := pebbledb.Unwrap(db).Metrics().BlockCache
	return cache.Hits + cache.Misses
}

func openDBWith(t *testing.T, opts *pebble.Options) pebbledb.DB {
	t.Helper()
	opts.FS, opts.DisableWAL, opts.Logger = vfs.NewMem(), true, quiet{t}
	db, err := pebbledb.Open("db", opts, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	b := db.NewBatch()
	if err := errors.Join(record.Create(b), b.Commit()); err != nil {
		t.Fatal(err)
	}
	return db
}

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

type quiet struct{ t *testing.T }

func (quiet) Infof(string, ...any)             {}
func (quiet) Errorf(string, ...any)            {}
func (q quiet) Fatalf(format string, a ...any) { q.t.Errorf(format, a...) }

// owners maps each pebbledb.DB to the last State that openState has opened for writing.
var owners sync.Map

// openState opens a State. Unless that is read-only, the previous State of db is cleared, as a
// restart would end it. A test that still uses the previous one then panics in every run, and not
// only if Open happens to have deleted its runs.
func openState(t *testing.T, db pebbledb.DB, opts Options) *State {
	t.Helper()
	s, err := Open(db, opts)
	if err != nil {
		t.Fatal(err)
	}
	if opts.ReadOnly {
		return s
	}
	previous, exists := owners.Swap(db, s)
	if exists {
		*previous.(*State) = State{}
	}
	t.Cleanup(func() { owners.Delete(db) })
	return s
}

// write runs do in a Writer and commits it. It uses BeginLong at odd revisions, so that tests cover
// both kinds of Writer.
func write(t *testing.T, s *State, do func(w *Writer)) {
	t.Helper()
	b := s.db.NewBatch()
	begin := s.Begin
	if s.Revision()%2 == 1 {
		begin = s.BeginLong
	}
	w := begin(b)
	do(w)
	if err := errors.Join(w.Commit(), b.Close()); err != nil {
		t.Fatal(err)
	}
}

// TestWriterReadsUncommittedRevisions checks that a Writer can read revisions that exist only in
// its batch, including those of keys that it has since overwritten or deleted.
func TestWriterReadsUncommittedRevisions(t *testing.T) {
	s := openState(t, openDB(t), Options{})
	write(t, s, func(w *Writer) {
		w.Put([]byte("k"), []byte("1"), 0) // 2
		w.NextTxn()
		w.Put([]byte("k"), []byte("2"), 0) // 3
		w.NextTxn()
		if _, _, err := w.DeleteRange([]byte("k"), nil, false); err != nil { // 4
			t.Fatal(err)
		}
		w.NextTxn()
		w.Put([]byte("k"), []byte("3"), 0) // 5
		for revision, want := range map[int64]string{
			2: "1 v1 c2", 3: "2 v2 c2", 4: "", 5: "3 v1 c5", 0: "3 v1 c5",
		} {
			res, err := w.Range(&pb.RangeRequest{Key: []byte("k"), Revision: revision})
			if err != nil {
				t.Fatal(err)
			}
			got := ""
			for _, kv := range res.KVs {
				got = fmt.Sprintf("%s v%d c%d", kv.Value, kv.Version, kv.CreateRevision)
			}
			if got != want || res.Revision != 5 {
				t.Errorf("at %d: %q, want %q (revision %d)", revision, got, want, res.Revision)
			}
		}
	})
}

// TestReadCachesValue checks that, after a restart, the first read of a key's latest value caches
// it, and that other reads do not.
func TestReadCachesValue(t *testing.T) {
	db := openDB(t)
	s := openState(t, db, Options{})
	write(t, s, func(w *Writer) { w.Put([]byte("k"), []byte("1"), 0) })
	write(t, s, func(w *Writer) { w.Put([]byte("k"), []byte("2"), 0) })
	s = openState(t, db, Options{})
	inMemory := func() string {
		if value := s.view.Active.Existing("k").CachedValue(); value != nil {
			return string(*value)
		}
		return "none"
	}
	for _, step := range []struct {
		req  *pb.RangeRequest
		want string
	}{
		{&pb.RangeRequest{Key: []byte("k"), Revision: 2}, "none"},
		{&pb.RangeRequest{Key: []byte("k"), KeysOnly: true}, "none"},
		{&pb.RangeRequest{Key: []byte("k")}, "2"},
	} {
		if _, err := s.Range(context.Background(), step.req); err != nil {
			t.Fatal(err)
		}
		if got := inMemory(); got != step.want {
			t.Errorf("after %v: %s in memory, want %s", step.req, got, step.want)
		}
	}
	s.DropValueCache()
	if used, _ := s.ValueCache(); inMemory() != "none" || used != 0 {
		t.Errorf("after DropValueCache: %s is cached, and %d bytes are used", inMemory(), used)
	}
	if got, err := s.Range(context.Background(), &pb.RangeRequest{Key: []byte("k")}); err != nil ||
		string(got.KVs[0].Value) != "2" || inMemory() != "2" {
		t.Errorf("%v, %v; %s is in memory", got, err, inMemory())
	}
	written := index.NewPut("k", Revision{}, new([]byte))
	s.view.Cache.Add(written)
	s.DropValueCache()
	if written.CachedValue() == nil {
		t.Error("DropValueCache evicted an uncommitted value")
	}
}

// TestLongScans covers short and long scans, keys-only scans, and a scan of a compacted revision.
func TestLongScans(t *testing.T) {
	db := openDB(t)
	s := openState(t, db, Options{ValueCacheBytes: 1})
	const keys = read.ShortScan + 10
	write(t, s, func(w *Writer) {
		for i := range keys {
			w.Put(fmt.Appendf(nil, "%05d", i), []byte("1"), 0)
		}
	})
	old := s.Revision()
	write(t, s, func(w *Writer) {
		for i := range keys {
			w.Put(fmt.Appendf(nil, "%05d", i), []byte("2"), 0)
		}
	})
	s = openState(t, db, Options{ValueCacheBytes: 1}) // empty cache, as after a restart
	for name, c := range map[string]struct {
		req   *pb.RangeRequest
		keys  int
		value string
	}{
		"one": {&pb.RangeRequest{Key: []byte("00007")}, 1, "2"},
		"just short": {
			&pb.RangeRequest{Key: []byte("0"), RangeEnd: fmt.Appendf(nil, "%05d", read.ShortScan)},
			read.ShortScan, "2",
		},
		"just long": {
			&pb.RangeRequest{Key: []byte("0"),
				RangeEnd: fmt.Appendf(nil, "%05d", read.ShortScan+1)},
			read.ShortScan + 1, "2",
		},
		"all": {&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}, keys, "2"},
		"all, before": {
			&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: old}, keys, "1",
		},
		"keys only": {
			&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, KeysOnly: true}, keys, "",
		},
		"keys by values": {
			&pb.RangeRequest{
				Key: []byte{0}, RangeEnd: []byte{0}, KeysOnly: true,
				SortTarget: pb.RangeRequest_VALUE,
			}, keys, "",
		},
		"limited": {&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Limit: 3}, 3, "2"},
		"much limited": {
			&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Limit: 1 << 62}, keys, "2",
		},
	} {
		res, err := s.Range(context.Background(), c.req)
		if err != nil || len(res.KVs) != c.keys ||
			string(res.KVs[len(res.KVs)-1].Value) != c.value {
			t.Errorf("%s: %v, %d keys", name, err, len(res.KVs))
		}
	}
	write(t, s, func(w *Writer) {
		if err := w.Compact(w.Revision()); err != nil {
			t.Error(err)
		}
	})
	for more := true; more; {
		var err error
		if more, err = s.Prune(100); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.Range(context.Background(), &pb.RangeRequest{
		Key: []byte{0}, RangeEnd: []byte{0}, Revision: old,
	}); !errors.Is(err, ErrCompacted) {
		t.Errorf("a compacted revision: %v", err)
	}
}

// TestMissingRecord checks that a read of an indexed record that is missing from Pebble eventually
// fails instead of retrying forever.
func TestMissingRecord(t *testing.T) {
	db := openDB(t)
	s := openState(t, db, Options{})
	write(t, s, func(w *Writer) { w.Put([]byte("k"), []byte("1"), 0) })
	s = openState(t, db, Options{})
	if err := db.Delete(record.AppendKey(nil, Revision{Main: 2, Sub: 0})); err != nil {
		t.Fatal(err)
	}
	if res, err := s.Range(context.Background(), &pb.RangeRequest{
		Key: []byte("k"),
	}); !errors.Is(err, record.ErrPruned) {
		t.Errorf("%+v, %v", res, err)
	}
}

// TestHashDependsOnOrder checks that the rolling hash is the same for the same changes, and differs
// if their order or their grouping into transactions differs.
func TestHashDependsOnOrder(t *testing.T) {
	hashOf := func(do func(w *Writer)) uint64 {
		s := openState(t, openDB(t), Options{})
		write(t, s, do)
		return s.Hash()
	}
	put := func(w *Writer, key string) { w.Put([]byte(key), nil, 0) }
	ab := hashOf(func(w *Writer) { put(w, "a"); put(w, "b") })
	if again := hashOf(func(w *Writer) { put(w, "a"); put(w, "b") }); again != ab {
		t.Errorf("the same changes hash to %x and %x", ab, again)
	}
	for name, other := range map[string]uint64{
		"another order":     hashOf(func(w *Writer) { put(w, "b"); put(w, "a") }),
		"two transactions":  hashOf(func(w *Writer) { put(w, "a"); w.NextTxn(); put(w, "b") }),
		"one more":          hashOf(func(w *Writer) { put(w, "a"); put(w, "b"); put(w, "") }),
		"with a compaction": hashOf(func(w *Writer) { put(w, "a"); put(w, "b"); _ = w.Compact(1) }),
		"nothing":           hashOf(func(*Writer) {}),
	} {
		if other == ab {
			t.Errorf("%s: the hash is unchanged", name)
		}
	}
}

// TestPruneOfAHotKey checks that pruning removes exactly the compacted revisions of a key that has
// many revisions.
func TestPruneOfAHotKey(t *testing.T) {
	s := openState(t, openDB(t), Options{})
	const revisions = 20_000
	write(t, s, func(w *Writer) {
		for i := range revisions {
			w.NextTxn()
			w.Put([]byte("hot"), fmt.Append(nil, i), 0)
		}
	})
	half := s.Revision() - revisions/2
	write(t, s, func(w *Writer) {
		if err := w.Compact(half); err != nil {
			t.Error(err)
		}
	})
	steps := 0
	for more := true; more; steps++ {
		var err error
		if more, err = s.Prune(100); err != nil {
			t.Fatal(err)
		}
	}
	if want := revisions / 2 / 100; steps < want || steps > want+1 {
		t.Errorf("%d pruning steps, want %d", steps, want)
	}
	if got := len(s.view.Active.Existing("hot").Older()); got != revisions/2 {
		t.Errorf("%d older revisions are kept, want %d", got, revisions/2)
	}
	res, err := s.Range(context.Background(), &pb.RangeRequest{Key: []byte("hot"), Revision: half})
	if err != nil || len(res.KVs) != 1 || res.KVs[0].ModRevision != half {
		t.Errorf("at the compacted revision: %+v, %v", res, err)
	}
	write(t, s, func(w *Writer) {
		if err := w.Compact(w.Revision()); err != nil {
			t.Error(err)
		}
	})
	for more := true; more; {
		if more, err = s.Prune(1000); err != nil {
			t.Fatal(err)
		}
	}
	if e := s.view.Active.Existing("hot"); len(e.Older()) != 0 || e.Main != s.Revision() {
		t.Errorf("%d older revisions are kept after all were compacted", len(e.Older()))
	}
}

// TestOpenReportsProgress checks that Open reports its progress and that the callback can abort it.
func TestOpenReportsProgress(t *testing.T) {
	db := openDB(t)
	s := openState(t, db, Options{})
	write(t, s, func(w *Writer) {
		for range 2*progressEvery + 1 {
			w.Put([]byte("k"), nil, 0)
			w.NextTxn()
		}
	})
	if err := db.Flush(); err != nil {
		t.Fatal(err)
	}
	var reported []int
	openState(t, db, Options{OnLoadProgress: func(records, all int) error {
		reported = append(reported, records)
		if all <= 2*progressEvery || all > 2*progressEvery+10 {
			t.Errorf("progress reported %d of %d records", records, all)
		}
		return nil
	}})
	if want := []int{progressEvery, 2 * progressEvery}; !slices.Equal(reported, want) {
		t.Errorf("progress reports %v, want %v", reported, want)
	}
	enough := errors.New("enough")
	if _, err := Open(db, Options{
		OnLoadProgress: func(int, int) error { return enough },
	}); !errors.Is(err, enough) {
		t.Errorf("got %v", err)
	}
}

func TestMemoryEstimateFollowsTheKeyLength(t *testing.T) {
	s := openState(t, openDB(t), Options{})
	write(t, s, func(w *Writer) {
		w.Put(make([]byte, 10), nil, 0)
		w.Put(make([]byte, 490), nil, 0)
	})
	putAndDelete(t, s, []byte("deleted"))
	write(t, s, func(w *Writer) { w.BumpRevision(1) })
	compactTo(t, s, s.Revision())
	pruneAll(t, s)
	for _, s := range []*State{s, openState(t, s.db, Options{ReadOnly: true})} {
		if got, want := s.IndexBytes(), int64(2*index.KeyOverheadBytes+500); got != want {
			t.Errorf("got %d bytes, want %d", got, want)
		}
	}
}
