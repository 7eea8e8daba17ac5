package mvcc

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// summarize writes up to n summaries.
func summarize(t *testing.T, s *State, n int) (written int) {
	t.Helper()
	for ; written < n; written++ {
		if wrote, err := s.Summarize(); err != nil {
			t.Fatal(err)
		} else if !wrote {
			break
		}
	}
	return written
}

// putMany writes n keys, each in its own revision.
func putMany(t *testing.T, s *State, n, valueBytes int) {
	t.Helper()
	write(t, s, func(w *Writer) {
		for i := range n {
			w.NextTxn()
			w.Put(fmt.Appendf(nil, "key %d", i), make([]byte, valueBytes), 0)
		}
	})
}

// TestSummariesYieldTheSameIndex interleaves writes, summaries, pruning and restarts, and compares
// each way to build the index from summaries with an index built from the records.
func TestSummariesYieldTheSameIndex(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	for seed := range testrun.Size[uint64](4, 8) {
		r := rand.New(rand.NewPCG(seed, 2))
		db, opts, written := openDB(t), Options{SummaryBytes: 100 << r.IntN(8)}, 0
		s := openState(t, db, opts)
		for range 12 {
			writeAtRandom(t, s, r, r.IntN(600))
			written += summarize(t, s, r.IntN(100))
			if from := max(s.CompactRevision(), 0); from < s.Revision() {
				compactTo(t, s, from+1+r.Int64N(s.Revision()-from))
			}
			for range r.IntN(40) {
				if _, err := s.Prune(1 + r.IntN(200)); err != nil {
					t.Fatal(err)
				}
				written += summarize(t, s, r.IntN(2))
			}
			if err := db.Flush(); err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(sizesOf(t, db, ValueSizes), sizesOf(t, db, Values)) {
				t.Fatalf("seed %d: the summaries differ from the records", seed)
			}
			fromRecords := Options{Collector: collect(t, db), Verify: true, ReadOnly: true}
			want := dump(openState(t, db, fromRecords))
			restarted := openState(t, db, Options{ReadOnly: true})
			for i, got := range []*State{restarted, inParts(t, restarted)} {
				if !slices.Equal(dump(got), want) {
					t.Fatalf("seed %d: index %d differs", seed, i)
				}
			}
			if r.IntN(2) == 0 {
				s = openState(t, db, opts)
			}
		}
		if written < 10 {
			t.Errorf("seed %d: only %d summaries", seed, written)
		}
	}
}

// sizesOf describes each change, without the content of its value.
func sizesOf(t *testing.T, db pebbledb.DB, detail Detail) (all []byte) {
	t.Helper()
	encode := func(b []byte, c Change) []byte {
		kv := c.KV
		return fmt.Appendln(b, c.Revision, c.Tombstone, c.Attribution, kv.Key, len(kv.Value),
			kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease)
	}
	must(t, EncodeChanges(db.Reader, detail, 2, encode, func(batch []byte) error {
		all = append(all, batch...)
		return nil
	}))
	return all
}

// inParts rebuilds the index of s in as many parts as possible.
func inParts(t *testing.T, s *State) *State {
	t.Helper()
	tables, err := record.Tables(s.db, 0)
	if err != nil {
		t.Fatal(err)
	}
	parts, err := s.readParts(tables, 1, &loadProgress{})
	if err != nil {
		t.Fatal(err)
	}
	return buildFrom(t, s, parts)
}

func TestOpenReadsSummarizedRecordsOnlyToVerify(t *testing.T) {
	for name, damage := range map[string][]byte{
		"malformed": {0xff},
		"different": record.Append(nil, 5,
			record.Record{Key: []byte("other"), Create: 5, Version: 1}),
	} {
		s := openState(t, openDB(t), Options{})
		putMany(t, s, 100, 32<<10)
		if n := summarize(t, s, math.MaxInt); n != 3 || s.SummaryDue() {
			t.Fatalf("wrote %d summaries, want 3; another is due: %v", n, s.SummaryDue())
		}
		key := record.AppendKey(nil, Revision{Main: 5})
		if err := s.db.Set(key, damage); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(dump(openState(t, s.db, Options{ReadOnly: true})), dump(s)) {
			t.Errorf("%s: the index differs", name)
		}
		if _, err := Open(s.db, Options{Verify: true}); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: verification returned %v", name, err)
		}
	}
}

// TestBufferedSummaries checks that summaries are written in groups, and that neither a restart nor
// pruning depends on those that have not been written.
func TestBufferedSummaries(t *testing.T) {
	s := openState(t, openDB(t), Options{SummaryBytes: 1})
	putMany(t, s, 10*summaryBufferShare, 100)
	summarize(t, s, 15) // one for each record
	last, err := record.LastSummarized(s.db.Reader)
	if err != nil || last.Main < 10 || last == s.summarized {
		t.Fatalf("summaries up to %v are written, want about 10 of 15: %v", last, err)
	}
	if !slices.Equal(dump(openState(t, s.db, Options{Verify: true, ReadOnly: true})), dump(s)) {
		t.Error("the index differs after a restart")
	}
	putMany(t, s, 14, 100)
	compactTo(t, s, s.Revision())
	for range 10 {
		if _, err := s.Prune(1000); err != nil {
			t.Fatal(err)
		}
	}
	summarize(t, s, 30)
	again := openState(t, s.db, Options{Verify: true, ReadOnly: true})
	if again.Keys() != s.Keys() || again.superseded.Len() != 0 {
		t.Errorf("%d of %d keys, and %d superseded revisions", again.Keys(), s.Keys(),
			again.superseded.Len())
	}
}

func TestSummariesLagOnlyBehindNewWrites(t *testing.T) {
	s := openState(t, openDB(t), Options{})
	putMany(t, s, 320, 32<<10)
	s = openState(t, s.db, Options{})
	summarize(t, s, 4)
	if s.SummariesLag() {
		t.Error("existing data counts as lag")
	}
	putMany(t, s, 100, 32<<10)
	written := 0
	for s.SummariesLag() && summarize(t, s, 1) == 1 {
		written++
	}
	if written != 3 {
		t.Errorf("after 3.1 MiB of writes, the lag ended with summary %d, want 3", written)
	}
}

func TestSmallRecordsAreNotSummarized(t *testing.T) {
	s := openState(t, openDB(t), Options{})
	putMany(t, s, 3*maxSummaryRecords, 512)
	if summarize(t, s, 1) != 0 || s.SummaryDue() {
		t.Error("small records are summarized")
	}
	putMany(t, s, 100, 64<<10)
	if !s.SummaryDue() || summarize(t, s, 3) != 3 {
		t.Error("the small records are not summarized once the average is large")
	}
}

// TestPruneStepOfSummariesIsBounded prunes one run of revisions that spans many summaries.
func TestPruneStepOfSummariesIsBounded(t *testing.T) {
	const limit = 50
	s := openState(t, openDB(t), Options{SummaryBytes: 1})
	putMany(t, s, 500, 1)
	putMany(t, s, 500, 1)
	summarize(t, s, math.MaxInt)
	compactTo(t, s, s.Revision())
	count := func() (n int) {
		it, err := s.db.NewIter(record.SummariesFrom(Revision{}))
		if err != nil {
			t.Fatal(err)
		}
		defer it.Close()
		for ok := it.First(); ok; ok = it.Next() {
			n++
		}
		return n
	}
	left := count()
	for more := true; more; {
		var err error
		if more, err = s.Prune(limit); err != nil {
			t.Fatal(err)
		}
		before := left
		left = count()
		if before-left > limit/summaryCost {
			t.Fatalf("one step deleted %d summaries", before-left)
		}
	}
	if left != 500 {
		t.Errorf("%d summaries are left, want 500", left)
	}
}

// TestPartsDoNotSplitATransaction splits the tables between two changes of one revision. If the
// first were taken for the last change of its transaction, pruning could delete the second.
func TestPartsDoNotSplitATransaction(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	s := openState(t, openDB(t), Options{})
	write(t, s, func(w *Writer) {
		w.Put([]byte("a"), nil, 0)
		w.Put([]byte("b"), nil, 0)
	})
	parts, err := s.readParts([]record.Table{
		{First: record.AppendKey(nil, Revision{Main: 2, Sub: 0}), Records: 1},
		{First: record.AppendKey(nil, Revision{Main: 2, Sub: 1}), Records: 1},
	}, 1, &loadProgress{})
	if err != nil {
		t.Fatal(err)
	}
	if !buildFrom(t, s, parts).view.Active.Existing("a").GarbageAt(0).Followed() {
		t.Error("the first change is not marked as followed")
	}
}

const goldenSummary = "\xac\x02\x01\x05\x09" + "\x06\x02by\x01a\x02\x03\x07" +
	"\xad\x02\x00\x00\x03" + "\x01\x01a"

func TestSummaryBytes(t *testing.T) {
	got := record.AppendSummarized(nil, Revision{Main: 300, Sub: 1}, record.Record{
		Key: []byte("a"), Value: []byte("value"), Create: 298, Version: 3, Lease: 7,
		Attribution: []byte("by"),
	})
	got = record.AppendSummarized(got, Revision{Main: 301, Sub: 0},
		record.Record{Key: []byte("a"), Tombstone: true})
	if string(got) != goldenSummary {
		t.Errorf("got %q, want %q", got, goldenSummary)
	}
	if err := new(Collector).Add(record.SummaryKey(Revision{Main: 301, Sub: 0}), got); err != nil {
		t.Error(err)
	}
	for name, err := range map[string]error{
		"truncated": new(Collector).Add(record.SummaryKey(Revision{Main: 301, Sub: 0}),
			got[:len(got)-1]),
		"after its key": new(Collector).Add(record.SummaryKey(Revision{Main: 300, Sub: 1}), got),
		"out of order": new(Collector).Add(record.SummaryKey(Revision{Main: 301, Sub: 0}),
			slices.Repeat(got, 2)),
		"short key": new(Collector).Add([]byte{record.SummaryPrefix}, got),
	} {
		if !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func FuzzSummary(f *testing.F) {
	f.Add([]byte(goldenSummary))
	f.Fuzz(func(t *testing.T, value []byte) {
		var again []byte
		err := record.EachSummarized(record.SummaryKey(Revision{Main: 1000}), value,
			func(_ Revision, _ record.Record, encoded []byte) error {
				again = append(again, encoded...)
				return nil
			})
		if (err != nil && !errors.Is(err, ErrMalformed)) ||
			(err == nil && !slices.Equal(again, value)) {
			t.Errorf("decoded %x as %x: %v", value, again, err)
		}
	})
}
