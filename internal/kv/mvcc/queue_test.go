package mvcc

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
)

// BenchmarkFirstKeyOfAQueue adds a key, reads the first one and deletes it, after 600,000 keys have
// passed through the queue. With the default limits, those no longer fit into memory.
func BenchmarkFirstKeyOfAQueue(b *testing.B) {
	for _, backlog := range []int{0, 1000} {
		b.Run(fmt.Sprint("backlog=", backlog), func(b *testing.B) {
			s := benchmarkState(b, 0, 0, nil, false)
			s.ResizeIndex(0)
			apply := func(do func(*Writer)) {
				batch := s.db.NewBatch()
				w := s.Begin(batch)
				do(w)
				must(b, w.Commit(), batch.Close())
			}
			key := func(i int) []byte { return fmt.Appendf(nil, "/queue/%020d", i) }
			next := 0
			for next < 600_000 {
				apply(func(w *Writer) {
					for range 1000 {
						w.Put(key(next), []byte("job"), 0)
						w.NextTxn()
						_, _, err := w.DeleteRange(key(next-backlog), nil, false)
						must(b, err)
						w.NextTxn()
						next++
					}
				})
				for worked, err := true, error(nil); worked; must(b, err) {
					worked, err = s.Spill()
				}
			}
			first := &pb.RangeRequest{
				Key: []byte("/queue/"), RangeEnd: []byte("/queue0"), Limit: 1,
				SortOrder: pb.RangeRequest_ASCEND,
			}
			for b.Loop() {
				apply(func(w *Writer) { w.Put(key(next), []byte("job"), 0) })
				next++
				s.RangeBytes(first, 1<<20) // as the store does before it reads
				r, err := s.Range(b.Context(), first)
				must(b, err)
				apply(func(w *Writer) {
					_, _, err = w.DeleteRange(r.KVs[0].Key, nil, false)
				})
				must(b, err)
			}
		})
	}
}

// firstKeys returns the first two existing keys, and the number of entries that finding them takes.
func firstKeys(t *testing.T, s *State, at int64) (keys []string, visited int) {
	all := index.Interval{Unbounded: true}
	must(t, s.view.AscendAt(all, at, index.WithoutValues, func(e *index.Entry) bool {
		visited++
		if _, exists := e.At(at); exists {
			keys = append(keys, e.Key)
		}
		return len(keys) < 2
	}))
	return keys, visited
}

// TestFirstKeyOfAQueueTakesLittleWork consumes a queue whose deleted keys are on disk.
func TestFirstKeyOfAQueueTakesLittleWork(t *testing.T) {
	s := openState(t, openDB(t), Options{IndexBytes: 256 << 10})
	const keys, consumed, reads = 12_000, 11_000, 900
	putKeys(t, s, 0, keys)
	remove := func(from, to int) {
		write(t, s, func(w *Writer) {
			_, _, err := w.DeleteRange(numberedKey(from), numberedKey(to), false)
			must(t, err)
		})
		spillAll(t, s)
	}
	remove(0, consumed)
	horizon, total := s.view.Disk.Horizon, 0
	for head := consumed; head < consumed+reads; head++ {
		first, visited := firstKeys(t, s, s.Revision())
		if first[0] != string(numberedKey(head)) {
			t.Fatalf("the first key is %s, want number %d", first[0], head)
		}
		total += visited
		remove(head, head+1)
	}
	if s.view.Disk.Horizon == horizon || total > 20*reads {
		t.Errorf("%d reads visited %d entries; the horizon went from %d to %d", reads, total,
			horizon, s.view.Disk.Horizon)
	}
}

// TestGapsHideNoKey creates and deletes a few keys among many deleted ones, and reads them at
// recent revisions, also inside transactions and between the steps of a spill.
func TestGapsHideNoKey(t *testing.T) {
	const keys = 700
	r := rand.New(rand.NewPCG(1, 1))
	want, s := openState(t, openDB(t), Options{}),
		openState(t, openDB(t), Options{IndexBytes: 32 << 10})
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
	for _, s := range []*State{want, s} {
		putKeys(t, s, 0, keys)
		write(t, s, func(w *Writer) {
			_, _, err := w.DeleteRange(all.Key, all.RangeEnd, false)
			must(t, err)
		})
		spillAll(t, s)
	}
	for step := range 500 {
		from, created := r.IntN(keys), numberedKey(r.IntN(keys))
		at := max(s.Revision()+1-r.Int64N(4), 1)
		var seen [2][]string
		for i, s := range []*State{want, s} {
			see := func(res *Result, err error) {
				must(t, err)
				seen[i] = append(seen[i], fmt.Sprint(res.Count, res.KVs))
			}
			write(t, s, func(w *Writer) {
				_, _, err := w.DeleteRange(numberedKey(from), numberedKey(from+keys/3), false)
				must(t, err)
				see(w.Range(all))
				w.Put(created, nil, 0)
			})
			see(s.Range(t.Context(), all))
			see(s.Range(t.Context(), &pb.RangeRequest{Key: all.Key, RangeEnd: all.RangeEnd,
				Revision: at}))
		}
		if !slices.Equal(seen[0], seen[1]) {
			t.Fatalf("step %d:\ngot  %q\nwant %q", step, seen[1], seen[0])
		}
		for range r.IntN(3) {
			_, err := s.Spill()
			must(t, err)
		}
	}
}

// TestGapAfterAKeyIsRemembered reads a queue whose oldest key is never consumed.
func TestGapAfterAKeyIsRemembered(t *testing.T) {
	s := openState(t, openDB(t), Options{IndexBytes: 256 << 10})
	const keys, head = 6000, 5000
	putKeys(t, s, 0, keys)
	write(t, s, func(w *Writer) {
		_, _, err := w.DeleteRange(numberedKey(1), numberedKey(head), false)
		must(t, err)
	})
	spillAll(t, s)
	_, cold := firstKeys(t, s, s.Revision())
	first, visited := firstKeys(t, s, s.Revision())
	if first[1] != string(numberedKey(head)) || visited > 10 || cold < 100 {
		t.Errorf("found %q after %d entries, and after %d the first time", first, visited, cold)
	}
}
