package watch

import (
	"fmt"
	"testing"
)

// TestOneRevisionInEachResponse checks etcd's behavior for current watchers, including the order
// across watchers, whether or not the events are still in the ring.
func TestOneRevisionInEachResponse(t *testing.T) {
	for _, ringBytes := range []int{1, DefaultRingBytes} {
		w := newWorld(Options{RingBytes: ringBytes})
		w.write("a=0")
		w.write("a=1")
		s := w.hub.NewStream()
		s.Create(Spec{Key: []byte("a"), Start: 2})
		s.Create(Spec{Key: []byte("b"), End: []byte("d")})
		want(t, s, "0 at 3: created", "1 at 3: created", "0 at 3: a=0@2 a=1@3")
		w.write("a=2")
		w.write("x=1", "b=1", "y=1", "c=1")
		w.write("a=3")
		w.write("x=2")
		want(t, s, "0 at 4: a=2@4", "1 at 5: b=1@5 c=1@5", "0 at 6: a=3@6")
	}
}

// TestQueueOverflow checks that a client that is far behind receives merged responses, also of
// compacted events that the ring still has, and then is current again.
func TestQueueOverflow(t *testing.T) {
	for _, compacted := range []int64{0, maxQueued} {
		w := newWorld(Options{})
		s := w.hub.NewStream()
		s.Create(Spec{Key: []byte("a")})
		drain(s)
		for range maxQueued + 2 {
			w.write("a=1")
		}
		w.source.compacted = compacted
		next, responses := int64(2), 0
		for r := s.Next(); r != nil; r, responses = s.Next(), responses+1 {
			for _, e := range r.events {
				if next++; e.Revision.Main != next-1 {
					t.Fatalf("received revision %d, want %d", e.Revision.Main, next-1)
				}
			}
		}
		if next != w.source.revision+1 || responses > 10 || w.source.loaded != 0 {
			t.Errorf("%d responses up to %d; %d events read", responses, next, w.source.loaded)
		}
		w.write("a=2")
		if w.write("a=3"); len(drain(s)) != 2 {
			t.Error("the watcher is not current")
		}
	}
}

// TestOverflowDuringRound drops the queue while a delivery is being collected.
func TestOverflowDuringRound(t *testing.T) {
	w := newWorld(Options{RingBytes: 1})
	s := w.hub.NewStream()
	s.Create(Spec{Key: []byte("a")})
	drain(s)
	w.write("a=1")
	w.source.onRead = s.dropQueue
	want(t, s, "0 at 2: a=1@2")
	if !s.watchers[0].idle() {
		t.Error("the watcher is still behind")
	}
}

func TestStreamsShareTheirCatchUp(t *testing.T) {
	w := newWorld(Options{ResponseBytes: 500})
	for range 20 {
		w.write("a=1", "b=1")
	}
	for i := range 10 {
		s := w.hub.NewStream()
		s.Create(Spec{Key: []byte("a"), End: []byte("b"), Start: int64(2 + i)})
		drain(s)
	}
	if n := w.hub.Counts().Delivered; n != 155 || w.source.reads != 1 || w.source.loaded > 2*20 {
		t.Errorf("%d searches and %d reads for %d events", w.source.reads, w.source.loaded, n)
	}
	cached := w.hub.RingBytes()
	w.hub.ResizeRing(DefaultRingBytes)
	w.hub.ResizeRing(DefaultRingBytes)
	if cached == 0 || w.hub.RingBytes() != 0 {
		t.Errorf("%d of %d cached bytes remain while idle", w.hub.RingBytes(), cached)
	}
}

func TestCatchUpDoesNotDelayCurrentWatchers(t *testing.T) {
	w := newWorld(Options{})
	w.write("old=1")
	s := w.hub.NewStream()
	s.Create(Spec{Key: []byte("new")})
	for range 100 {
		s.Create(Spec{Key: []byte("old"), Start: 1})
	}
	for s.Next().Created {
	}
	for i := range 10 {
		w.write("new=1")
		a, b := s.Next(), s.Next()
		if min(a.WatchID, b.WatchID) != 0 || max(a.WatchID, b.WatchID) != int64(i+2) {
			t.Fatalf("got %s and %s", show(a), show(b))
		}
	}
}

func TestListingsAreLimited(t *testing.T) {
	const ringBytes = 64 << 10
	w := newWorld(Options{RingBytes: ringBytes})
	for range 2 * maxListings {
		w.write("a=1")
	}
	s := w.hub.NewStream()
	for start := w.source.revision; start > 1; start-- {
		s.Create(Spec{Key: []byte("a"), Start: start})
	}
	drain(s)
	if n := len(w.hub.history.selections[s.watchers[0].selection()].recent); n != maxListings {
		t.Errorf("one selection has %d listings", n)
	}
	for i := range 1000 {
		s.Create(Spec{Key: fmt.Append(nil, i), Start: 1})
	}
	if drain(s); len(w.hub.history.selections) > ringBytes/listingBytes {
		t.Errorf("%d selections are cached", len(w.hub.history.selections))
	}
}

// TestQuietRangeIsSearchedOnce uses a history that takes more than maxListings searches.
func TestQuietRangeIsSearchedOnce(t *testing.T) {
	w := newWorld(Options{})
	w.write("a=1")
	w.source.revision = 10_000
	w.write("a=2")
	s := w.hub.NewStream()
	s.Create(Spec{Key: []byte("a"), End: []byte("b"), Start: 1})
	drain(s)
	reads := w.source.reads
	s.Create(Spec{Key: []byte("a"), End: []byte("b"), Start: 1})
	want(t, s, "1 at 10001: created", "1 at 10001: a=1@2 a=2@10001")
	if reads <= maxListings || w.source.reads != reads {
		t.Errorf("%d searches for one watcher, and %d for two", reads, w.source.reads)
	}
}

func TestLongSearchReportsProgress(t *testing.T) {
	for notify, lines := range map[bool][]string{false: nil, true: {"0 at 4104:", "0 at 4501:"}} {
		w := newWorld(Options{})
		w.source.revision = 4500
		w.write("b=1")
		s := w.hub.NewStream()
		s.Create(Spec{Key: []byte("a"), Start: 1, Notify: notify})
		s.Next()
		want(t, s, lines...)
		s.Create(Spec{Key: []byte("c"), Start: 3000, Notify: true})
		want(t, s, "1 at 4501: created")
	}
}

func TestDeferredProgressDoesNotPrecedeAStart(t *testing.T) {
	w := newWorld(Options{})
	w.write("a=1")
	s := w.hub.NewStream()
	s.Create(Spec{Key: []byte("a"), Start: 1})
	s.Progress()
	s.Create(Spec{Key: []byte("a"), Start: 9})
	want(t, s, "0 at 2: created", "1 at 2: created", "0 at 2: a=1@2")
}
