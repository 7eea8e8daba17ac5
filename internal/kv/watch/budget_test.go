package watch

import (
	"errors"
	"strings"
	"testing"
)

func TestStreamsShareTheWatcherLimit(t *testing.T) {
	w := newWorld(Options{Watchers: 1})
	first, second := w.hub.NewStream(), w.hub.NewStream()
	first.Create(Spec{Key: []byte("a")})
	second.Create(Spec{Key: []byte("a")})
	if r := second.Next(); !errors.Is(r.Reason, ErrMemberFull) {
		t.Errorf("above the limit: %s", show(r))
	}
	first.Close()
	second.Create(Spec{Key: []byte("a")})
	if r := second.Next(); r.Reason != nil {
		t.Errorf("after the first stream was closed: %s", show(r))
	}
}

func TestRevisionAboveTheLimitCancelsTheWatcher(t *testing.T) {
	w := newWorld(Options{ResponseBytes: 100, RevisionBytes: 3000})
	w.write("a=" + strings.Repeat("x", 2000))
	w.write("b=" + strings.Repeat("x", 2000))
	for prev, want := range map[bool]error{false: nil, true: ErrRevisionTooLarge} {
		s := w.hub.NewStream()
		s.Create(Spec{Key: []byte("a"), End: []byte("c"), Start: 4, PrevKV: prev})
		if !s.Next().Created {
			t.Fatal("the watcher was not created")
		}
		if w.source.revision < 4 {
			w.write("a=1", "b=1")
		}
		if r := s.Next(); !errors.Is(r.Reason, want) || r.Canceled != prev {
			t.Errorf("previous values %v: %s", prev, show(r))
		}
	}
}

func TestResizedRingLosesNoEvents(t *testing.T) {
	w := newWorld(Options{})
	s := w.hub.NewStream()
	s.Create(Spec{Key: []byte("a")})
	drain(s)
	w.write("a=1")
	before := w.hub.RingBytes()
	w.hub.ResizeRing(1)
	if got := strings.Join(drain(s), "; "); got != "0 at 2: a=1@2" || before == 0 ||
		w.hub.RingBytes() != 0 || w.hub.RingMisses() != 1 {
		t.Errorf("got %q; the ring had %d bytes, and has %d after %d misses", got, before,
			w.hub.RingBytes(), w.hub.RingMisses())
	}
}
