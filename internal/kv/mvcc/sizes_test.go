package mvcc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// sizeModel lists every change of every key, and forgets none.
type sizeModel struct {
	changes             map[string][]modelChange
	revision, compacted int64
}

type modelChange struct {
	revision, bytes int64
	deleted         bool
}

// mutate applies random transactions and compactions to both the model and s.
func (m *sizeModel) mutate(t *testing.T, s *State, r *rand.Rand) {
	write(t, s, func(w *Writer) {
		for range r.IntN(40) {
			key, value := awkwardKey(r), randomValue(r)
			change := modelChange{bytes: int64(len(key)) + record.OverheadBytes}
			switch n := r.IntN(100); {
			case n == 0:
				w.NextTxn()
				at := m.compacted + 1 + r.Int64N(w.Revision()-m.compacted+1)
				if w.Compact(at) == nil { // it may be a future revision
					m.compacted = at
				}
				continue
			case n < 35:
				deleted, _, err := w.DeleteRange(key, nil, false)
				must(t, err)
				if deleted == 0 {
					continue
				}
				change.deleted = true
			default:
				w.Put(key, value, 0)
				change.bytes += int64(len(value))
			}
			change.revision = w.Revision()
			m.changes[string(key)] = append(m.changes[string(key)], change)
			if r.IntN(3) > 0 {
				w.NextTxn()
			}
		}
	})
	m.revision = s.Revision()
}

// sizeAt returns the size that a key had at a revision, given a compaction up to that revision.
func (m *sizeModel) sizeAt(key string, revision, compacted int64) (size Size) {
	changes := slices.DeleteFunc(slices.Clone(m.changes[key]), func(c modelChange) bool {
		return c.revision > revision
	})
	for i, c := range changes {
		switch {
		case c.deleted && c.revision < compacted:
		case c.deleted:
			size.HistoryBytes += c.bytes
		case i == len(changes)-1:
			size.Keys, size.LiveBytes = 1, c.bytes
		case changes[i+1].revision > compacted:
			size.HistoryBytes += c.bytes
		}
	}
	return size
}

// rows returns the size of every row, and what a compaction frees.
func (m *sizeModel) rows(q SizesRequest) (rows map[rowID]Size, compactableBytes int64) {
	rows = map[rowID]Size{{name: q.Prefix}: {}}
	since := max(q.Since, m.compacted)
	for key := range m.changes {
		size, then := m.sizeAt(key, m.revision, m.compacted), m.sizeAt(key, since, m.compacted)
		if !strings.HasPrefix(key, q.Prefix) || size.Bytes() == 0 {
			continue
		}
		size.GrowthBytes = size.Bytes() - then.Bytes()
		size.KeyGrowth = size.Keys - then.Keys
		size.LiveGrowthBytes = size.LiveBytes - then.LiveBytes
		compactableBytes += size.Bytes() - m.sizeAt(key, m.revision, m.revision).Bytes()
		for id := (rowID{name: q.Prefix}); ; {
			sum := rows[id]
			sum.add(size, 1)
			rows[id] = sum
			if id.isKey || int(id.depth) == q.Depth {
				break
			}
			parent := id.name
			id = rowID{name: key, depth: id.depth + 1, isKey: true}
			for end := len(key); end > len(parent)+len(q.Separator); end-- {
				if strings.HasSuffix(key[:end], q.Separator) {
					id.name, id.isKey = key[:end], false
				}
			}
		}
	}
	return rows, compactableBytes
}

// check compares a result with the model.
func (m *sizeModel) check(q SizesRequest, got *Sizes) error {
	omitted, compactableBytes := m.rows(q)
	all := len(omitted) - 1
	if got.CompactableBytes != compactableBytes || got.Since != max(q.Since, m.compacted) {
		return fmt.Errorf("got %+v, want %d compactable bytes", got, compactableBytes)
	}
	weight := Size.Bytes
	if q.ByGrowth {
		weight = func(s Size) int64 { return s.GrowthBytes }
	}
	var errs []error
	smallest := weight(got.Total.Size)
	minKeyWeight := max(smallest/10, 1)
	var visit func(row *SizeRow, depth int32)
	visit = func(row *SizeRow, depth int32) {
		id := rowID{name: row.Name, depth: depth, isKey: row.IsKey}
		want, exists := omitted[id]
		isSorted := slices.IsSortedFunc(row.Children, func(a, b *SizeRow) int {
			return cmp.Compare(weight(b.Size), weight(a.Size))
		})
		if !exists || row.Size != want || !isSorted {
			errs = append(errs, fmt.Errorf("row %.20q at depth %d: got %+v, want %+v; sorted: %v",
				row.Name, depth, row.Size, want, isSorted))
		}
		if q.OnlyLargeKeys && row.IsKey && weight(row.Size) < minKeyWeight {
			errs = append(errs, fmt.Errorf("the small key %.20q is selected", row.Name))
		}
		delete(omitted, id)
		smallest = min(smallest, weight(row.Size))
		for _, child := range row.Children {
			if !strings.HasPrefix(child.Name, row.Name) {
				errs = append(errs, fmt.Errorf("%.20q is under %.20q", child.Name, row.Name))
			}
			visit(child, depth+1)
		}
	}
	visit(got.Total, 0)
	selected := all - len(omitted)
	if q.OnlyLargeKeys {
		maps.DeleteFunc(omitted, func(id rowID, size Size) bool {
			return id.isKey && weight(size) < minKeyWeight+got.RankingErrorBytes
		})
	}
	all = selected + len(omitted)
	if selected > q.Limit || (q.sketchBytes == 0 && selected != min(all, q.Limit)) {
		errs = append(errs, fmt.Errorf("got %d of %d rows", selected, all))
	}
	for id, size := range omitted {
		if weight(size) > smallest+got.RankingErrorBytes {
			errs = append(errs, fmt.Errorf("%.20q with %+v is omitted", id.name, size))
		}
	}
	return errors.Join(errs...)
}

func TestSizesMatchModel(t *testing.T) {
	reached := make(map[string]bool)
	reach := func(what string, happened bool) { reached[what] = reached[what] || happened }
	for seed := range testrun.Size[uint64](8, 300) {
		r := rand.New(rand.NewPCG(seed, 1))
		opts := Options{IndexBytes: int64(seed%2) * (1 + r.Int64N(4096<<r.IntN(4)))}
		s := openState(t, openDB(t), opts)
		m := &sizeModel{changes: make(map[string][]modelChange)}
		s.db.SetCacheBytes(1) // the scans read what is flushed directly from the tables
		for step := range 40 {
			if r.IntN(3) == 0 {
				must(t, s.db.Flush())
			}
			m.mutate(t, s, r)
			for range r.IntN(1 << r.IntN(9)) {
				must(t, randomStep(s, r))
			}
			if r.IntN(10) == 0 {
				s = openState(t, s.db, opts)
			}
			for range 4 {
				q := SizesRequest{
					Prefix:    string(awkwardKey(r))[:r.IntN(2)],
					Separator: []string{"/", "\x00", "aa", ":"}[r.IntN(4)],
					Depth:     1 + r.IntN(3), Limit: 1 + r.IntN(1<<r.IntN(8)),
					Since: 1 + r.Int64N(m.revision), ByGrowth: r.IntN(3) == 0,
					OnlyLargeKeys: r.IntN(3) == 0,
					sketchBytes:   r.Int64N(2) * (1 + r.Int64N(4000)),
				}
				got, err := s.Sizes(t.Context(), q)
				must(t, err)
				if err := m.check(q, got); err != nil {
					t.Fatalf("seed %d, step %d, %#v:\n%v", seed, step, q, err)
				}
				if q.Prefix == "" && got.Total.Bytes() != s.LogicalBytes() {
					t.Fatalf("seed %d, step %d: got %d bytes, but the quota counts %d", seed,
						step, got.Total.Bytes(), s.LogicalBytes())
				}
				reach("a full sketch", got.RankingErrorBytes > 0)
				reach("a compacted span", got.Since > q.Since)
				reach("a kept tombstone", got.CompactableBytes < got.Total.HistoryBytes)
				reach("a row of deleted keys", slices.ContainsFunc(got.Total.Children,
					func(row *SizeRow) bool { return !row.IsKey && row.Keys == 0 }))
			}
			reach("history on disk", s.view.Disk.Freed < s.view.Disk.Total)
			reach("a frozen layer", s.view.Frozen != nil)
		}
	}
	if slices.Contains(slices.Collect(maps.Values(reached)), false) {
		t.Errorf("some cases were not reached: %v", reached)
	}
}

// overwriteKeys puts the keys /k/0 to /k/999.
func overwriteKeys(t *testing.T, s *State) {
	write(t, s, func(w *Writer) {
		for i := range 1000 {
			w.Put(fmt.Appendf(nil, "/k/%d", i), make([]byte, i%100), 0)
		}
	})
}

// TestSizesIgnoreConcurrentChanges would deadlock if Sizes held a lock during its passes.
func TestSizesIgnoreConcurrentChanges(t *testing.T) {
	for _, indexBytes := range []int64{0, 64 << 10} {
		s := openState(t, openDB(t), Options{IndexBytes: indexBytes})
		overwriteKeys(t, s)
		overwriteKeys(t, s)
		spillAll(t, s)
		q := SizesRequest{Prefix: "/k/", Separator: "/", Depth: 1, Limit: 5}
		want, err := s.Sizes(t.Context(), q)
		must(t, err)
		q.Pause = func(int64) {
			overwriteKeys(t, s)
			write(t, s, func(w *Writer) { must(t, w.Compact(w.Revision())) })
			pruneAll(t, s)
		}
		got, err := s.Sizes(t.Context(), q)
		must(t, err)
		if s.Revision() == want.Revision || !reflect.DeepEqual(got, want) {
			t.Errorf("at revision %d: got %+v, want %+v", s.Revision(), got.Total, want.Total)
		}
	}
}

func TestSizesVisitHistoryOnce(t *testing.T) {
	s := openState(t, openDB(t), Options{})
	overwriteKeys(t, s)
	overwriteKeys(t, s)
	// The small sketch drops the counters of the keys, but not that of their prefix.
	for _, q := range []SizesRequest{{}, {OnlyLargeKeys: true, sketchBytes: 10 << 10}} {
		var visited int64
		q.Separator, q.Depth, q.Limit = "/", 2, 5
		q.Pause = func(n int64) { visited += n }
		_, err := s.Sizes(t.Context(), q)
		must(t, err)
		if visited < 1000 || visited > 2000 {
			t.Errorf("%+v: visited %d revisions of 2000", q, visited)
		}
	}
}

// TestSizesAllocateNothingPerRevision guards against garbage collections, which delay requests.
func TestSizesAllocateNothingPerRevision(t *testing.T) {
	const keys = 20_000
	s := openState(t, openDB(t), Options{IndexBytes: 1 << 20})
	for range 2 {
		write(t, s, func(w *Writer) {
			for i := range keys {
				w.Put(fmt.Appendf(nil, "/k/%d", i), make([]byte, 100), 0)
			}
		})
		spillAll(t, s)
	}
	must(t, s.db.Flush())
	s.db.SetCacheBytes(1)
	allocations := testing.AllocsPerRun(1, func() {
		got, err := s.Sizes(t.Context(), SizesRequest{Separator: ":", Depth: 1, Limit: 1})
		must(t, err)
		if got.Total.Keys != keys || got.Total.HistoryBytes != got.Total.LiveBytes {
			t.Errorf("got %+v", got.Total.Size)
		}
	})
	if allocations > keys/8 {
		t.Errorf("got %v allocations for %d keys", allocations, keys)
	}
}

func TestSizesRespectBudgetAndCancellation(t *testing.T) {
	s := openState(t, openDB(t), Options{})
	overwriteKeys(t, s)
	write(t, s, func(w *Writer) { w.Put(make([]byte, 1<<20), nil, 0) })
	for prefix, want := range map[string]error{"/k/": nil, "": budget.ErrTooLarge} {
		reservation := budget.New(maxSketchBytes + 1<<10).NewReservation(1)
		ctx := budget.NewContext(t.Context(), reservation)
		_, err := s.Sizes(ctx, SizesRequest{Prefix: prefix, Separator: "/", Depth: 1, Limit: 5})
		if !errors.Is(err, want) {
			t.Errorf("prefix %q: got %v, want %v", prefix, err, want)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	pause := func(int64) { cancel() }
	_, err := s.Sizes(ctx, SizesRequest{Separator: "/", Depth: 1, Limit: 5, Pause: pause})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v after the cancellation", err)
	}
}

// TestSizesIgnoreADiscardedIndex leaves records in the tables whose keys the next index reuses.
func TestSizesIgnoreADiscardedIndex(t *testing.T) {
	db := openDB(t)
	db.SetCacheBytes(1)
	// The first index has other contents than the second, because its limits differ.
	for _, indexBytes := range []int64{16 << 10, 64 << 10} {
		s := openState(t, db, Options{IndexBytes: indexBytes})
		overwriteKeys(t, s)
		spillAll(t, s)
		got, err := s.Sizes(t.Context(), SizesRequest{Separator: "/", Depth: 1, Limit: 1})
		must(t, err)
		if got.Total.Keys != 1000 || got.Total.Bytes() != s.LogicalBytes() {
			t.Errorf("got %+v, want %d bytes", got.Total.Size, s.LogicalBytes())
		}
		must(t, db.Delete([]byte(index.DiskHeaderKey)))
		must(t, db.Flush())
	}
}
