package mvcc

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/read"
)

// TestChildrenMatchRange checks that paginated listings at any revision match a range read of all
// keys.
func TestChildrenMatchRange(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	s := openState(t, openDB(t), Options{})
	name := func() string {
		var b strings.Builder
		for range 1 + random.IntN(5) {
			b.WriteByte("ab//\xff"[random.IntN(5)])
		}
		return b.String()
	}
	for range 300 {
		write(t, s, func(w *Writer) {
			if random.IntN(3) > 0 {
				w.Put([]byte(name()), []byte("value"), 0)
				return
			}
			key, end := keyspace.PrefixRange(name())
			if _, _, err := w.DeleteRange(key, end, false); err != nil {
				t.Fatal(err)
			}
		})
	}
	for range 500 {
		b := ListRequest{
			Delimiter: "/", Revision: random.Int64N(s.view.Meta.Revision) + 1,
			Limit: 1 + random.IntN(3),
		}
		if random.IntN(4) > 0 {
			b.Prefix = name()
		}
		var got []string
		for more := true; more; {
			level, err := s.Children(b)
			if err != nil {
				t.Fatal(err)
			}
			for _, c := range level.Children {
				got = append(got, fmt.Sprintf("%q %d", c.Name, c.Keys))
				b.After = c.Name
			}
			b.From = ""
			if random.IntN(2) == 0 {
				b.From = level.Next
			}
			more = level.More
		}
		if want := naiveChildren(t, s, b); !slices.Equal(got, want) {
			t.Fatalf("below %q at %d: %q, want %q", b.Prefix, b.Revision, got, want)
		}
	}
	_, err := s.Children(ListRequest{Delimiter: "/", Revision: 1 << 40, Limit: 1})
	if !errors.Is(err, ErrFutureRev) {
		t.Errorf("future revision: %v", err)
	}
}

// TestChildrenSkipBudget checks that one call skips a limited number of keys that are newer than
// the listed revision, and that the next call continues after them.
func TestChildrenSkipBudget(t *testing.T) {
	s := openState(t, openDB(t), Options{})
	put := func(keys ...string) {
		write(t, s, func(w *Writer) {
			for _, key := range keys {
				w.Put([]byte(key), nil, 0)
			}
		})
	}
	put("a", "m/1", "m/3", "z")
	old := s.view.Meta.Revision
	young := make([]string, 0, 1000)
	for i := range 1000 {
		young = append(young, fmt.Sprintf("%c/%d", "bm"[i%2], 2000+i))
	}
	put(young...)
	b := ListRequest{Delimiter: "/", Revision: old, Limit: 9}
	var got []string
	for steps := 1; ; steps++ {
		level, err := s.children(b, 300)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range level.Children {
			got = append(got, fmt.Sprint(c.Name, c.Keys, c.AtLeast))
		}
		b.From = level.Next
		if !level.More {
			if steps != 2 {
				t.Errorf("skipping 500 keys with a budget of 300 took %d calls, want 2", steps)
			}
			break
		}
	}
	if want := "[a0 false m/1 true z0 false]"; fmt.Sprint(got) != want {
		t.Errorf("%v, want %s", got, want)
	}
}

// naiveChildren computes a listing from a range read of all keys.
func naiveChildren(t *testing.T, s *State, b ListRequest) (out []string) {
	key, end := keyspace.PrefixRange(b.Prefix)
	all, err := s.Range(t.Context(),
		&pb.RangeRequest{Key: key, RangeEnd: end, Revision: b.Revision})
	if err != nil {
		t.Fatal(err)
	}
	counts := make(map[string]int)
	var names []string
	for _, kv := range all.KVs {
		name, isGroup := string(kv.Key), false
		if i := strings.Index(name[len(b.Prefix):], b.Delimiter); i >= 0 {
			name, isGroup = name[:len(b.Prefix)+i+1], true
		}
		if !slices.Contains(names, name+fmt.Sprint(isGroup)) {
			names = append(names, name+fmt.Sprint(isGroup))
		}
		if isGroup {
			counts[name+"true"]++
		}
	}
	for _, name := range names {
		out = append(out, fmt.Sprintf("%q %d",
			strings.TrimSuffix(strings.TrimSuffix(name, "true"), "false"), counts[name]))
	}
	return out
}

// TestKeyHistory checks that KeyHistory returns every change of a key and, after a compaction, only
// the readable ones.
func TestKeyHistory(t *testing.T) {
	s := openState(t, openDB(t), Options{})
	for _, value := range []string{"1", "2", "", "3", "4"} {
		write(t, s, func(w *Writer) {
			if value != "" {
				w.Put([]byte("k"), []byte(value), 0)
			} else if _, _, err := w.DeleteRange([]byte("k"), nil, false); err != nil {
				t.Fatal(err)
			}
		})
	}
	check := func(before int64, most int, want string) {
		t.Helper()
		changes, more, err := s.KeyHistory(HistoryRequest{Key: "k", Before: before, Limit: most})
		if err != nil {
			t.Fatal(err)
		}
		var shown []string
		for _, c := range changes {
			shown = append(shown, fmt.Sprintf("{%d %t %d}", c.Revision, c.Deleted, c.ReadAt))
		}
		if got := fmt.Sprint(shown, more); got != want {
			t.Errorf("%d before %d: %s, want %s", most, before, got, want)
		}
	}
	check(0, 9, "[{6 false 6} {5 false 5} {4 true 4} {3 false 3} {2 false 2}] false")
	check(0, 2, "[{6 false 6} {5 false 5}] true")
	check(5, 2, "[{4 true 4} {3 false 3}] true")
	compact := func(revision int64) {
		write(t, s, func(w *Writer) {
			if err := w.Compact(revision); err != nil {
				t.Fatal(err)
			}
		})
	}
	compact(4)
	check(0, 9, "[{6 false 6} {5 false 5}] false") // the key did not exist at revision 4
	compact(5)
	check(0, 9, "[{6 false 6} {5 false 5}] false")
	for _, key := range []string{"other", "k", "other"} {
		write(t, s, func(w *Writer) { w.Put([]byte(key), nil, 0) })
	}
	compact(7)
	check(0, 9, "[{8 false 8} {6 false 7}] false")
	check(8, 9, "[{6 false 7}] false")
	check(0, 1, "[{8 false 8}] true")
	changes, more, err := s.KeyHistory(HistoryRequest{Key: "none", Limit: 9})
	if len(changes) != 0 || more || err != nil {
		t.Errorf("changes of a key that never existed: %v", changes)
	}
	write(t, s, func(w *Writer) {
		w.Put([]byte("k"), []byte("never visible"), 0)
		if _, _, err := w.DeleteRange([]byte("k"), nil, false); err != nil {
			t.Fatal(err)
		}
	})
	check(0, 2, "[{10 true 10} {8 false 8}] true")
}

// children is Children with a limit on the skipped keys.
func (s *State) children(b ListRequest, maxSkipped int) (*Listing, error) {
	s.source.Effort.SkippedKeys = maxSkipped
	defer s.resetEffort()
	return s.Children(b)
}

func (s *State) resetEffort() { s.source.Effort = read.DefaultEffort }
