package mvcc

import (
	"fmt"
	"slices"
	"testing"
)

// TestDeletedIsBounded checks that a scan stops at its limit, and that the parts add up.
func TestDeletedIsBounded(t *testing.T) {
	s := openState(t, openDB(t), Options{})
	for _, key := range []string{"c", "a", "e", "b", "d", "a"} {
		write(t, s, func(w *Writer) { w.Put([]byte(key), nil, 0) })
		write(t, s, func(w *Writer) {
			if _, _, err := w.DeleteRange([]byte(key), nil, false); err != nil {
				t.Fatal(err)
			}
		})
	}
	write(t, s, func(w *Writer) { w.Put([]byte("d"), nil, 0) })
	var got []string
	for from := ""; len(got) == 0 || from != ""; {
		part, err := s.deleted(DeletedRequest{From: from, Limit: 1}, 3)
		if err != nil {
			t.Fatal(err)
		}
		got, from = append(got, fmt.Sprint(part.Count, part.Keys)), part.Next
	}
	if want := []string{"3 [{a 13}]", "1 [{e 7}]"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDeletedSkipsTheRunsBeforeTheFirstDelete(t *testing.T) {
	s := openState(t, openDB(t), Options{IndexBytes: 1 << 16})
	putKeys(t, s, 0, 3000)
	spillAll(t, s)
	write(t, s, func(w *Writer) {
		_, _, err := w.DeleteRange(numberedKey(1500), nil, false)
		must(t, err)
	})
	got, err := s.deleted(DeletedRequest{Limit: 9}, 1000)
	must(t, err)
	if got.Count != 1 || got.Next != "" {
		t.Errorf("got %+v, want one key and no further part", got)
	}
}

// deleted is Deleted with a limit on the visited keys.
func (s *State) deleted(q DeletedRequest, maxVisited int) (DeletedPage, error) {
	s.source.Effort.SkippedKeys = maxVisited
	defer s.resetEffort()
	return s.Deleted(q)
}
