package archive

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// stale simulates concurrent writes: its first listings show an earlier state of the store.
type stale struct {
	*memory
	before *memory
	lists  int
}

func (s *stale) List(
	ctx context.Context, prefix, after string, visit func(Object) error,
) error {
	if s.lists--; s.lists >= 0 {
		return s.before.List(ctx, prefix, after, visit)
	}
	return s.memory.List(ctx, prefix, after, visit)
}

// TestReadWhileWritten restores while log objects are merged and the end object advances between
// the listing and the reads.
func TestReadWhileWritten(t *testing.T) {
	var before *memory
	store, m := newMemory(), &member{first: 1}
	synctest.Test(t, func(t *testing.T) {
		_, end := recorded(t, Config{Store: store, Source: m, Group: "g"})
		for second := range 100 {
			m.propose("a")
			time.Sleep(time.Second)
			if second == 50 {
				synctest.Wait()
				before = store.clone()
			}
		}
		time.Sleep(5 * time.Second)
		end()
	})
	for _, lists := range []int{1, 2} { // with two stale listings, the archive appears idle
		from := &stale{store, before, lists}
		got, _, err := restore(t, from, Point{Index: 45})
		if err != nil || !slices.Equal(got.state, m.state(45)) {
			t.Errorf("entry 45 after %d stale listings: %d, %v", lists, len(got.state), err)
		}
	}
	got, _, err := restore(t, &stale{store, before, 1}, Point{})
	if err != nil || !slices.Equal(got.state, m.state(group.Index(len(m.entries)))) {
		t.Errorf("the newest: %d, %v", len(got.state), err)
	}
	mustVerify(t, &stale{store, before, 1})
}

// TestNewestByItsTime checks that restoring to the time of the newest state yields that state, even
// if a clock went backward or the log extends beyond the last mark.
func TestNewestByItsTime(t *testing.T) {
	store, m := newMemory(), &member{first: 1}
	for range 9 {
		m.propose("a")
	}
	at := func(index group.Index, second int) Mark {
		return Mark{index, uint64(index), time.Date(2026, 1, 1, 0, 0, second, 0, time.UTC)}
	}
	w := writer{to: store, budget: NewBudget(1), run: 1, next: 1}
	_, err := writeBase(t.Context(), store, w.budget, 1, at(1, 0), fakeView{1, m.state(1)}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range []struct {
		to    int
		marks []Mark
	}{{4, []Mark{at(2, 5), at(3, 30)}}, {7, []Mark{at(7, 20)}}, {9, nil}} {
		if err := w.write(t.Context(), m.entries[w.next-1:l.to], l.marks); err != nil {
			t.Fatal(err)
		}
	}
	for n, note := range map[name]any{
		{kind: kindClaim, run: 1}: claim{First: 1}, {kind: kindEnd, run: 1}: end{Mark: at(1, 0)},
	} {
		if err := put(t.Context(), store, n, encodeJSON(n, note)); err != nil {
			t.Fatal(err)
		}
	}
	newest, done, err := restore(t, store, Point{})
	if err != nil || len(newest.state) != 9 {
		t.Fatalf("%d, %v", len(newest.state), err)
	}
	got, _, err := restore(t, store, Point{Time: done.At.Time})
	if err != nil || !slices.Equal(got.state, newest.state) {
		t.Errorf("at %v there are %d, %v", done.At.Time, len(got.state), err)
	}
}

// late is a member whose Committed lags briefly behind Applied.
type late struct {
	*member
	told group.Index
}

func (l *late) Committed(first group.Index, mostBytes uint64) ([]*raftpb.Entry, error) {
	if first > l.told {
		l.told = first
		return nil, nil
	}
	return l.member.Committed(first, mostBytes)
}

// TestLogIsLate checks that a lagging Committed does not end the run.
func TestLogIsLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := newMemory(), &late{member: &member{first: 1}}
		m.propose("a")
		_, end := recorded(t, Config{Store: store, Source: m, Group: "g"})
		for range 5 {
			time.Sleep(5 * time.Second)
			m.propose("a")
		}
		time.Sleep(5 * time.Second)
		end()
		c, err := Load(t.Context(), store)
		if err != nil || len(c.runs) != 1 || int(c.Histories[0].Until.Index) != len(m.entries) {
			t.Errorf("%d runs, %+v, %v", len(c.runs), c.Histories[0], err)
		}
	})
}

// TestDirectoryHonorsCancellation checks that all operations fail once their context is canceled.
func TestDirectoryHonorsCancellation(t *testing.T) {
	d, err := OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	if err := d.Put(ctx, "a", nil); err != nil {
		t.Fatal(err)
	}
	cancel()
	_, read := d.Read(ctx, "a")
	for what, err := range map[string]error{
		"Create": d.Create(ctx, "b", nil), "Put": d.Put(ctx, "a", nil), "Read": read,
		"Remove": d.Remove(ctx, "a"),
	} {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestDirectoryListsRemovedFile checks that a file removed during a listing is still reported, so
// that a concurrent merge does not look like a gap.
func TestDirectoryListsRemovedFile(t *testing.T) {
	d, err := OpenDirectory(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"a", "b"} {
		if err := d.Put(t.Context(), name, nil); err != nil {
			t.Fatal(err)
		}
	}
	var got []string
	err = d.List(t.Context(), "", "", func(o Object) error {
		got = append(got, o.Name)
		return d.Remove(t.Context(), "b")
	})
	if err != nil || !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("%q, %v", got, err)
	}
}

// largest is a State that records the largest number of entries applied at once.
type largest struct {
	restoredState
	entries int
}

func (l *largest) Apply(entries []*raftpb.Entry) error {
	l.entries = max(l.entries, len(entries))
	return l.restoredState.Apply(entries)
}

// TestNewestWithoutMarks checks that a backlog without marks, as a restarted member writes it, is
// restored one log object at a time.
func TestNewestWithoutMarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, m := newMemory(), &member{first: 1}
		m.propose("a")
		_, end := recorded(t, Config{Store: store, Source: m, Group: "g"})
		time.Sleep(5 * time.Second)
		end()
		for range 20 {
			m.propose(strings.Repeat("x", logBytes/4))
		}
		_, end = recorded(t, Config{Store: store, Source: m, Group: "g"})
		time.Sleep(5 * time.Second)
		end()
		into := new(largest)
		_, err := Restore(t.Context(), store, Point{}, into, nil)
		if err != nil || len(into.state) != 21 || into.entries > 5 {
			t.Errorf("%d, %d at once, %v", len(into.state), into.entries, err)
		}
	})
}

// TestRestoredTwice checks that two restored clusters with identical empty first entries get
// separate histories.
func TestRestoredTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newMemory()
		for boot := range 2 {
			m := &member{first: 1, boot: boot}
			m.propose("")
			_, end := recorded(t, Config{Store: store, Source: m, Group: "g"})
			time.Sleep(time.Minute)
			end()
		}
		if c, err := Load(t.Context(), store); err != nil || len(c.Histories) != 2 {
			t.Errorf("%d histories, %v", len(c.Histories), err)
		}
	})
}

// TestHighestLabel checks that restoring an old state reports the highest label of later histories.
func TestHighestLabel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newMemory()
		for boot, entries := range []int{3, 7} {
			m := &member{first: 1, boot: boot}
			for range entries {
				m.propose("a")
			}
			_, end := recorded(t, Config{Store: store, Source: m, Group: "g"})
			time.Sleep(time.Minute)
			end()
		}
		if _, done, err := restore(t, store, Point{Label: 3}); err != nil || done.Highest != 7 {
			t.Errorf("%+v, %v", done, err)
		}

		// If the second history's only base snapshot is corrupt, the first history is no fallback.
		for _, part := range partsOf(store, 2) {
			store.objects[part] = nil
		}
		_, done, err := restore(t, store, Point{})
		if _, why := Around(store, err); err == nil || why != nil {
			t.Errorf("%+v, %v; Around offered a fallback because of %v", done, err, why)
		}
	})
}

// TestEmptiedArchiveIsRewritten checks that the recorder starts over after all objects are deleted.
func TestEmptiedArchiveIsRewritten(t *testing.T) {
	store, m := newMemory(), &member{first: 1}
	synctest.Test(t, func(t *testing.T) {
		_, end := recorded(t, Config{Store: store, Source: m, Group: "g"})
		for second := range 120 {
			m.propose("a")
			time.Sleep(time.Second)
			if second == 50 {
				store.mu.Lock()
				clear(store.objects)
				store.mu.Unlock()
			}
		}
		end()
	})
	got, _, err := restore(t, store, Point{})
	if err != nil || len(got.state) < 110 {
		t.Errorf("%d entries of 120, %v", len(got.state), err)
	}
}
