package archive

import (
	"errors"
	"fmt"
	"testing"
)

// TestIndexExpiresWithTheLog has base snapshots at the labels 1, 3 and 5.
func TestIndexExpiresWithTheLog(t *testing.T) {
	store := archiveWithTimes(t, []int{0, 1, 2, 3, 4}, 1, 1, 3, 5)
	w := &IndexWriter{to: store, run: 1}
	for _, o := range []IndexObject{{From: 1, To: 3, Part: "a1"}, {From: 3, To: 4, Part: "b"}} {
		if _, err := w.Put(t.Context(), o, []byte(o.Part)); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(want string) *Catalog {
		t.Helper()
		c, err := Load(t.Context(), store)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, o := range c.Last().Index {
			body, err := o.Read(t.Context(), store)
			got += fmt.Sprintf("%d-%d %s %v;", o.From, o.To, body, err)
		}
		if got != want || len(c.Unknown) > 0 {
			t.Errorf("got %q and the unknown objects %q, want %q", got, c.Unknown, want)
		}
		return c
	}
	c := expect("1-3 a1 <nil>;3-4 b <nil>;")
	if _, err := Truncate(t.Context(), store, c.Last().Bases[1].Index); err != nil {
		t.Fatal(err)
	}
	expect("3-4 b <nil>;")
}

func TestIndexIsNotAddedToAnotherHistory(t *testing.T) {
	r := New(Config{Store: archiveWithTimes(t, []int{0, 1}, 1, 1), Group: "another"})
	r.started.Store(1)
	err := r.WriteIndex(t.Context(), func(*IndexWriter) error { return nil })
	if !errors.Is(err, errNoRun) {
		t.Errorf("got %v", err)
	}
}
