package archive

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// smallArchive returns an archive with three runs and several base snapshots.
func smallArchive(t *testing.T) (*memory, *member) {
	store, m := newMemory(), &member{first: 1}
	synctest.Test(t, func(t *testing.T) {
		for range 3 {
			propose := func() { m.propose("some data"); m.propose("more of it") }
			propose()
			_, end := recorded(t, Config{Store: store, Source: m, Group: "g", BaseLogBytes: 30})
			for range 3 {
				time.Sleep(4 * time.Second)
				synctest.Wait() // the recorder's tickers fire at the same instant
				propose()
			}
			time.Sleep(4 * time.Second)
			synctest.Wait()
			end()
		}
	})
	mustVerify(t, store)
	return store, m
}

// TestEveryCorruptionIsFound corrupts, truncates, swaps or deletes each object in turn. Verify must
// name the object, Missing must find it if it was deleted, and no restore may produce a wrong
// state. A missing claim is harmless, because the end object has a copy.
func TestEveryCorruptionIsFound(t *testing.T) {
	store, m := smallArchive(t)
	names := slices.Sorted(maps.Keys(store.objects))
	if len(names) < 20 {
		t.Fatalf("only %q", names)
	}
	for i, name := range names {
		for how, damage := range map[string]func(s *memory){
			"missing":   func(s *memory) { delete(s.objects, name) },
			"cut":       func(s *memory) { s.objects[name] = s.objects[name][:len(s.objects[name])-1] },
			"empty":     func(s *memory) { s.objects[name] = nil },
			"flipped":   func(s *memory) { s.objects[name][len(s.objects[name])/2] ^= 4 },
			"exchanged": func(s *memory) { s.objects[name] = s.objects[names[(i+1)%len(names)]] },
		} {
			damaged := store.clone()
			damage(damaged)
			problems, err := Verify(t.Context(), damaged, nil)
			harmless := how == "missing" && strings.HasSuffix(name, claimName)
			if err != nil || mentions(problems, name) == harmless {
				t.Errorf("%s %s: %v, %v", name, how, problems, err)
			}
			c, err := Load(t.Context(), damaged)
			if listed := how == "missing" && !harmless; err != nil ||
				mentions(c.Missing(), name) != listed {
				t.Errorf("%s %s: Missing returned %v, %v", name, how, c.Missing(), err)
			}
			checkNothingWrong(t, damaged, m, name+" "+how)
		}
	}
}

// mentions reports whether one of the problems refers to the named object.
func mentions(problems []Problem, name string) bool {
	return slices.ContainsFunc(problems, func(p Problem) bool {
		before, after, star := strings.Cut(p.Object, "*")
		return p.Object == name || star && strings.HasPrefix(name, before) &&
			strings.HasSuffix(name, after)
	})
}

func checkNothingWrong(t *testing.T, damaged *memory, m *member, what string) {
	t.Helper()
	last, label := m.Applied()
	all := m.state(last)
	for p, want := range map[Point]int{
		{}: len(all), {Index: last - 1}: len(all) - 1, {Label: label / 2}: len(all) / 2,
	} {
		got, _, err := restore(t, damaged, p)
		if err == nil && !slices.Equal(got.state, all[:want]) {
			t.Errorf("%s, %+v: restored %d of %d entries without an error", what, p, len(got.state),
				want)
		}
		if err != nil && !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrNotExist) &&
			!errors.Is(err, ErrNoSuchState) {
			t.Errorf("%s, %+v: %v", what, p, err)
		}
	}
}

// sixtyDays returns an archive with two entries and one base snapshot per day.
func sixtyDays(t *testing.T) (store *memory, now time.Time) {
	t.Helper()
	store, m := newMemory(), &member{first: 1}
	now = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	w := writer{to: store, budget: NewBudget(1), run: 1, next: 1}
	var e end
	for range 60 {
		now = now.Add(24 * time.Hour)
		m.propose("a")
		m.propose("b")
		view, label, _ := m.View()
		e.Mark = Mark{view.Position().Index, label, now}
		entries, _ := m.Committed(w.next, 1<<20)
		if err := w.write(t.Context(), entries, []Mark{e.Mark}); err != nil {
			t.Fatal(err)
		}
		w.small = nil // prevent merging
		if _, err := writeBase(t.Context(), store, w.budget, 1, e.Mark, view, nil); err != nil {
			t.Fatal(err)
		}
		e.Bases = append(e.Bases, uint64(e.Index))
	}
	for n, note := range map[name]any{
		{kind: kindClaim, run: 1}: claim{First: 1}, {kind: kindEnd, run: 1}: e,
	} {
		if err := put(t.Context(), store, n, encodeJSON(n, note)); err != nil {
			t.Fatal(err)
		}
	}
	return store, now
}

// TestPrune checks that old base snapshots are thinned, and that Verify does not report pruned
// objects as missing.
func TestPrune(t *testing.T) {
	store, now := sixtyDays(t)
	mustVerify(t, store)
	const day = 24 * time.Hour
	keep := Retention{All: 3 * day, Daily: 10 * day, Weekly: 40 * day}
	before := len(store.objects)
	dry, err := Prune(t.Context(), store, keep, now, true)
	if err != nil || dry.Objects == 0 || len(store.objects) != before {
		t.Fatalf("dry: %+v, %v", dry, err)
	}
	done, err := Prune(t.Context(), store, keep, now, false)
	if err != nil || *done != *dry || len(store.objects) != before-done.Objects+1 {
		t.Fatalf("%+v, %v", done, err)
	}
	mustVerify(t, store)
	c, err := Load(t.Context(), store)
	if err != nil {
		t.Fatal(err)
	}
	h := c.Histories[0]
	var days []int
	for _, b := range h.Bases {
		days = append(days, int(now.Sub(b.Time)/day))
	}
	// 2 March 2026, the last day, is a Monday.
	if want := []int{36, 29, 22, 15, 9, 8, 7, 6, 5, 4, 3, 2, 1, 0}; !slices.Equal(days, want) {
		t.Errorf("kept base snapshots aged %d days, want %d", days, want)
	}
	for p, want := range map[Point]int{
		{}: 120, {Label: 117}: 117, {Label: h.Bases[0].Label}: int(h.Bases[0].Label),
		{Index: h.Bases[2].Index}: int(h.Bases[2].Index),
	} {
		if got, _, err := restore(t, store, p); err != nil || len(got.state) != want {
			t.Errorf("%+v: %d, %v", p, len(got.state), err)
		}
	}
	_, _, err = restore(t, store, Point{Label: h.Bases[2].Label + 1})
	if !errors.Is(err, ErrNoSuchState) || !strings.Contains(err.Error(),
		"available base snapshots") {
		t.Errorf("restore of a pruned state: %v", err)
	}
}

// TestBelow checks that several groups can keep isolated archives in one store.
func TestBelow(t *testing.T) {
	from, m := smallArchive(t)
	ctx, shared := t.Context(), newMemory()
	for _, group := range []string{"a", "a-b", "b"} {
		to := Below(shared, group)
		for name, data := range from.objects {
			if err := to.Create(ctx, name, data); err != nil {
				t.Fatal(err)
			}
		}
		if to.String() != shared.String()+"/"+group {
			t.Errorf("location is %s", to)
		}
	}
	all, err := Load(ctx, Below(shared, "a-b"))
	if err != nil || all.Objects != len(from.objects) {
		t.Fatalf("%+v, %v", all, err)
	}
	for _, o := range []string{"a", "b"} {
		if err := Below(shared, o).Remove(ctx, triedName); err != nil {
			t.Error(err)
		}
		mustVerify(t, Below(shared, o))
	}
	last, _ := m.Applied()
	got, _, err := restore(t, Below(shared, "b"), Point{})
	if err != nil || !slices.Equal(got.state, m.state(last)) {
		t.Errorf("%d, %v", len(got.state), err)
	}
}

func TestDirectory(t *testing.T) {
	from, m := smallArchive(t)
	if _, err := OpenDirectory(t.TempDir()+"/none", false); err == nil {
		t.Error("a missing directory was opened")
	}
	d, err := OpenDirectory(t.TempDir()+"/new/one", true)
	if err != nil {
		t.Fatal(err)
	}
	ctx := t.Context()
	names := slices.Sorted(maps.Keys(from.objects))
	for _, name := range names {
		if err := d.Create(ctx, name, from.objects[name]); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.Create(ctx, names[0], nil); !errors.Is(err, ErrExists) {
		t.Errorf("created again: %v", err)
	}
	if _, err := d.Read(ctx, "run-1/none"); !errors.Is(err, ErrNotExist) {
		t.Errorf("read of a missing object: %v", err)
	}
	for i, after := range append([]string{""}, names...) {
		var got []string
		err := d.List(ctx, "run-", after, func(o Object) error {
			got = append(got, o.Name)
			return nil
		})
		if err != nil || !slices.Equal(got, names[i:]) {
			t.Errorf("after %q: %d of %d, %v", after, len(got), len(names[i:]), err)
		}
	}
	mustVerify(t, d)
	if got, _, err := restore(t, d, Point{}); err != nil || len(got.state) != len(m.entries) {
		t.Errorf("restored %d, %v", len(got.state), err)
	}
	for _, name := range names {
		if err := d.Remove(ctx, name); err != nil {
			t.Fatal(err)
		}
	}
	if c, err := Load(ctx, d); err != nil || c.Objects != 0 {
		t.Errorf("left: %+v, %v", c, err)
	}
}

func FuzzName(f *testing.F) {
	f.Add("pruned")
	f.Add("run-00000001/claim")
	f.Add("run-00000001/base-00000000000000000001-00000000000000000000-20000101T000000.000Z/part-000001")
	f.Add("run-00000003/log-00000000000000000009-00000000000000000012-00000000000000000011-20261220T140307.123Z")
	f.Fuzz(func(t *testing.T, text string) {
		if n, ok := parseName(text); ok && n.String() != text {
			t.Errorf("%q became %q", text, n)
		}
	})
}

func FuzzObject(f *testing.F) {
	n := name{kind: kindLog, run: 1, first: 1}
	m := &member{first: 1}
	m.propose("a")
	m.propose("")
	body := appendMark(appendEntry(appendEntry(nil, m.entries[0]), m.entries[1]), Mark{Index: 2})
	f.Add(body)
	f.Add(encodeObject(n, body))
	f.Fuzz(func(t *testing.T, data []byte) {
		if back, err := decodeObject(n, encodeObject(n, data)); err != nil ||
			string(back) != string(data) {
			t.Fatalf("%x decoded as %x, %v", data, back, err)
		}
		_, _ = decodeObject(n, data)
		s, err := decodeLog(data)
		if err != nil {
			return
		}
		var again []byte
		for _, e := range s.entries {
			again = appendEntry(again, e)
		}
		if back, err := decodeLog(again); err != nil || len(back.entries) != len(s.entries) {
			t.Errorf("%x: %v", data, err)
		}
	})
}
