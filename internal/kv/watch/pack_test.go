package watch

import (
	"bytes"
	"fmt"
	"testing"
)

func TestRevisionOfManySmallEventsFitsInEncodedForm(t *testing.T) {
	changes := make([]string, 4*minListed)
	for i := range changes {
		changes[i] = fmt.Sprint("a", i, "=x")
	}
	// read returns the encoded events and their number.
	read := func(revisionBytes int, onlyEncodes bool, spec Spec) (all []byte, count int) {
		w := newWorld(Options{RingBytes: 1 << 10, RevisionBytes: revisionBytes})
		s := w.hub.NewStream()
		defer s.Close()
		s.OnlyEncodes = onlyEncodes
		w.write(changes...)
		s.Create(spec)
		drain(s)
		w.write(changes...)
		for r := s.Next(); r != nil; r = s.Next() {
			all = r.AppendEvents(all)
			count += r.EventCount()
		}
		return all, count
	}
	for _, prevKV := range []bool{false, true} {
		spec := Spec{Key: []byte("a"), End: []byte("b"), PrevKV: prevKV}
		want, _ := read(1<<30, false, spec)
		got, count := read(400<<10, true, spec)
		if count != len(changes) || !bytes.Equal(got, want) {
			t.Errorf("%d events in %d bytes, want %d bytes", count, len(got), len(want))
		}
		if _, count := read(1<<10, true, spec); count != 0 {
			t.Errorf("%d events above the limit", count)
		}
	}
}
