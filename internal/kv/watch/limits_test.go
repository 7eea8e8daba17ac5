package watch

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"weak"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// TestEncodingsCountInTheRing checks that the encodings cached with an event count toward the
// ring's limit. The worst case is small delete events with large previous values.
func TestEncodingsCountInTheRing(t *testing.T) {
	w := newWorld(Options{RingBytes: 64 << 10, ResponseBytes: 32 << 10})
	s := w.hub.NewStream()
	defer s.Close()
	s.Create(Spec{Key: []byte("k"), End: []byte("l"), PrevKV: true})
	const keys = 40
	for i := range keys {
		w.source.write(fmt.Sprintf("k%02d=%s", i, strings.Repeat("v", 8<<10)))
	}
	w.hub.Installed(w.source.revision)
	for range keys {
		if r := s.Next(); r != nil {
			_ = r.Message()
		}
	}
	for i := range keys {
		w.write(fmt.Sprintf("-k%02d", i))
	}
	delivered := 0
	for r := s.Next(); r != nil; r = s.Next() {
		delivered += len(r.events)
		if n := r.wireBytes(); n > 2*32<<10 {
			t.Errorf("a response of %d bytes", n)
		}
	}
	if delivered != keys {
		t.Errorf("received %d delete events, want %d", delivered, keys)
	}
	kept, extra := 0, 0
	for _, e := range w.hub.ring.events {
		kept += e.SizeBytes() + len(e.encoded.own) + e.prev.size()
		extra += e.prev.size()
	}
	if kept > 64<<10 || kept != w.hub.ring.bytes || extra == 0 {
		t.Errorf("the ring holds %d bytes and accounts for %d, with a limit of %d; %d bytes are "+
			"previous values", kept, w.hub.ring.bytes, 64<<10, extra)
	}
}

// TestRingReleasesEvictedEvents checks that evicted events can be garbage collected, even if
// earlier small events have left a large backing array.
func TestRingReleasesEvictedEvents(t *testing.T) {
	const ringBytes, large = 64 << 10, 16 << 10
	w := newWorld(Options{RingBytes: ringBytes})
	s := w.hub.NewStream()
	defer s.Close()
	for range 3 * ringBytes / 160 {
		w.write("a=1")
	}
	var all []weak.Pointer[event]
	for range 100 {
		w.write("b=" + strings.Repeat("v", large))
		all = append(all, weak.Make(w.hub.ring.events[len(w.hub.ring.events)-1]))
	}
	runtime.GC()
	kept := 0
	for _, e := range all {
		if e.Value() != nil {
			kept++
		}
	}
	if most := 2*ringBytes/large + 1; kept > most {
		t.Errorf("%d large events are in memory, want at most %d", kept, most)
	}
}

// TestRingReleasesPreviousValues deletes many keys in one Apply, each in its own revision, as when
// leases expire. Events in the ring must not keep the previous values of evicted events alive.
func TestRingReleasesPreviousValues(t *testing.T) {
	const ringBytes, large, keys = 64 << 10, 8 << 10, 200
	w := newWorld(Options{RingBytes: ringBytes})
	for i := range keys {
		w.source.write(fmt.Sprintf("k%03d=%s", i, strings.Repeat("v", large)))
	}
	w.hub.Installed(w.source.revision)
	s := w.hub.NewStream()
	defer s.Close()
	s.Create(Spec{Key: []byte("k"), End: []byte("l"), PrevKV: true})
	var deletions []mvcc.Event
	for i := range keys {
		deletions = append(deletions, w.source.write(fmt.Sprintf("-k%03d", i))...)
	}
	w.hub.Applied(w.source.revision, deletions, true)
	var former []weak.Pointer[byte]
	for r := s.Next(); r != nil; r = s.Next() {
		for _, e := range r.events {
			former = append(former, weak.Make(&e.prev.own[0]))
		}
	}
	runtime.GC()
	kept := 0
	for _, p := range former {
		if p.Value() != nil {
			kept++
		}
	}
	if most := ringBytes/large + eventsPerBlock; len(former) != keys || kept > most {
		t.Errorf("%d of %d previous values are in memory, want at most %d", kept, len(former), most)
	}
}

// TestHistoryKeepsFewPreviousValues checks that cached delete events, which are small, do not
// retain the large previous values that were already delivered.
func TestHistoryKeepsFewPreviousValues(t *testing.T) {
	const limit = 128 << 10
	w := newWorld(Options{ResponseBytes: 32 << 10, RingBytes: limit})
	const keys = 100
	for i := range keys {
		w.source.write(fmt.Sprintf("k%02d=%s", i, strings.Repeat("v", 8<<10)))
	}
	from := w.source.revision + 1
	for i := range keys {
		w.source.write(fmt.Sprintf("-k%02d", i))
	}
	w.hub.Installed(w.source.revision)
	s := w.hub.NewStream()
	defer s.Close()
	for range 2 {
		s.Create(Spec{Key: []byte("k"), End: []byte("l"), Start: from, PrevKV: true})
	}
	delivered, most := 0, 0
	for r := s.Next(); r != nil; r = s.Next() {
		kept := 0
		for _, e := range w.hub.history.events {
			kept += e.prev.size()
		}
		delivered, most = delivered+len(r.events), max(most, kept)
	}
	if delivered != 2*keys || most > limit || most == 0 {
		t.Errorf("received %d delete events, want %d; %d bytes of previous values were in "+
			"memory, want at most %d", delivered, 2*keys, most, limit)
	}
	if w.source.reads > keys/10 {
		t.Errorf("%d reads of history", w.source.reads)
	}
}

// TestCompactedStartInMemory checks that a compacted start revision is rejected even if its events
// are still in the ring, so that the result does not depend on other watchers.
func TestCompactedStartInMemory(t *testing.T) {
	w := newWorld(Options{})
	s := w.hub.NewStream()
	defer s.Close()
	s.Create(Spec{Key: []byte("a")})
	for i := range 5 {
		w.write(fmt.Sprintf("a=%d", i))
	}
	w.source.compacted = 4
	s.Create(Spec{Key: []byte("a"), Start: 3})
	s.Create(Spec{Key: []byte("a"), Start: 4})
	want(t, s, "0 at 1: created", "1 at 6: created", "2 at 6: created",
		"1 at 0: canceled compacted 4", "0 at 2: a=0@2", "0 at 3: a=1@3", "0 at 4: a=2@4",
		"0 at 5: a=3@5", "0 at 6: a=4@6", "2 at 6: a=2@4 a=3@5 a=4@6")
	if w.source.reads != 0 {
		t.Errorf("%d history reads for events that are in the ring", w.source.reads)
	}
}

// TestProgressBeforeTheStart checks that, as in etcd, no progress notification reports a revision
// below a watcher's start revision.
func TestProgressBeforeTheStart(t *testing.T) {
	w := newWorld(Options{})
	s := w.hub.NewStream()
	defer s.Close()
	s.Create(Spec{Key: []byte("a"), Start: 2, Notify: true}) // the next revision
	s.Progress()
	s.NotifyProgress()
	want(t, s, "0 at 1: created")
	w.write("b=1")
	s.Progress()
	s.NotifyProgress()
	want(t, s, "-1 at 2:", "0 at 2:")
	s.Create(Spec{Key: []byte("c"), Start: 4, Notify: true})
	want(t, s, "1 at 2: created")
	w.write("b=2") // revision 3
	s.NotifyProgress()
	want(t, s, "0 at 3:")
}

// TestNotificationsDoNotPileUp checks that progress notifications do not accumulate for a slow
// client.
func TestNotificationsDoNotPileUp(t *testing.T) {
	w := newWorld(Options{})
	s := w.hub.NewStream()
	defer s.Close()
	const watchers = 600
	for range watchers {
		s.Create(Spec{Key: []byte("a"), Notify: true})
	}
	drain(s)
	for range 10 {
		s.NotifyProgress()
		s.Next()
	}
	if n := len(drain(s)); n > maxControl+watchers {
		t.Errorf("%d notifications are queued", n)
	}
	if s.NotifyProgress(); len(drain(s)) != watchers {
		t.Error("notifications did not resume")
	}
}

// TestCloseInBatches closes a stream with more than closeBatch watchers, and checks that the
// watchers of another stream are unaffected.
func TestCloseInBatches(t *testing.T) {
	w := newWorld(Options{})
	s, other := w.hub.NewStream(), w.hub.NewStream()
	defer other.Close()
	for i := range 3 * closeBatch {
		s.Create(Spec{Key: []byte("a")})
		s.Create(Spec{Key: fmt.Appendf(nil, "%d", i), End: []byte{0}})
		other.Create(Spec{Key: []byte("a")})
	}
	s.Close()
	if c := w.hub.Counts(); c.Streams != 1 || c.Watchers != 3*closeBatch ||
		w.hub.ranges.root != nil {
		t.Errorf("%d streams and %d watchers are left", c.Streams, c.Watchers)
	}
	drain(other)
	w.write("a=1")
	got := drain(other)
	slices.Sort(got)
	if got = slices.Compact(got); len(got) != 3*closeBatch {
		t.Errorf("%d of %d watchers received the event", len(got), 3*closeBatch)
	}
}
