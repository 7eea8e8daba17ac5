package watch

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

func want(t *testing.T, s *Stream, lines ...string) {
	t.Helper()
	if got := drain(s); !slices.Equal(got, lines) {
		t.Errorf("got\n  %s\nwant\n  %s", strings.Join(got, "\n  "), strings.Join(lines, "\n  "))
	}
}

func TestRangesAndFilters(t *testing.T) {
	w := newWorld(Options{})
	s := w.hub.NewStream()
	defer s.Close()
	s.Create(Spec{Key: []byte("b")})
	s.Create(Spec{Key: []byte("b"), End: []byte("d"), NoPut: true})
	s.Create(Spec{Key: []byte("c"), End: []byte{0}, NoDelete: true})
	s.Create(Spec{Key: nil, End: []byte{0}})
	want(t, s, "0 at 1: created", "1 at 1: created", "2 at 1: created", "3 at 1: created")
	w.write("a=1", "b=1")
	want(t, s, "3 at 2: a=1@2 b=1@2", "0 at 2: b=1@2")
	w.write("-b", "c=1", "d=1")
	want(t, s, "0 at 3: -b@3", "3 at 3: -b@3 c=1@3 d=1@3", "1 at 3: -b@3", "2 at 3: c=1@3 d=1@3")
	s.Cancel(3)
	s.Cancel(17)
	w.write("a=2")
	want(t, s, "3 at 3: canceled")
}

func TestIDs(t *testing.T) {
	w := newWorld(Options{StreamWatchers: 3})
	s := w.hub.NewStream()
	defer s.Close()
	s.Create(Spec{ID: 1, Key: []byte("a")})
	s.Create(Spec{ID: 1, Key: []byte("b")})
	s.Create(Spec{Key: []byte("c")})
	s.Create(Spec{Key: []byte("d")})
	s.Create(Spec{Key: []byte("e")})
	s.Cancel(0)
	s.Create(Spec{Key: []byte("f")})
	s.Create(Spec{Key: []byte("g"), End: []byte("a")})
	s.Reject(errors.New("no"))
	want(t, s, "1 at 1: created", "-1 at 1: created canceled because duplicate watch ID",
		"0 at 1: created", "2 at 1: created",
		"-1 at 1: created canceled because too many watchers on one stream: open another watch "+
			"stream",
		"0 at 1: canceled", "3 at 1: created",
		"-1 at 1: created canceled because watcher range is empty",
		"-1 at 1: created canceled because no")
	if c := w.hub.Counts(); c.Streams != 1 || c.Watchers != 3 {
		t.Errorf("%d streams, %d watchers", c.Streams, c.Watchers)
	}
	s.Close()
	s.Create(Spec{Key: []byte("a")})
	s.Cancel(1)
	s.Progress()
	want(t, s)
	if c := w.hub.Counts(); c.Streams != 0 || c.Watchers != 0 || len(w.hub.single) != 0 {
		t.Errorf("%d streams, %d watchers after Close", c.Streams, c.Watchers)
	}
}

// TestProgressFollowsAllEarlierEvents checks that a progress notification is sent only after all
// events up to its revision.
func TestProgressFollowsAllEarlierEvents(t *testing.T) {
	w := newWorld(Options{})
	s := w.hub.NewStream()
	defer s.Close()
	s.Progress() // ignored: no watchers
	s.Create(Spec{Key: []byte("a"), Notify: true})
	s.Create(Spec{Key: []byte("b"), End: []byte("z"), Notify: true})
	w.write("a=1")
	s.Progress()
	w.write("b=1", "a=2")
	s.Create(Spec{Key: []byte("a"), Start: 2})
	// Revision 3 has been reported by then, so the notification must not report a lower one.
	want(t, s, "0 at 1: created", "1 at 1: created", "2 at 3: created", "2 at 3: a=1@2 a=2@3",
		"0 at 2: a=1@2", "1 at 3: b=1@3", "0 at 3: a=2@3", "-1 at 3:")
	s.Progress()
	s.Create(Spec{Key: []byte("a"), Start: 9})
	s.Progress() // ignored: one watcher starts in the future
	want(t, s, "-1 at 3:", "3 at 3: created")
	s.NotifyProgress() // both watchers have received events since they were created
	want(t, s)
	w.write("a=3")
	want(t, s, "0 at 4: a=3@4", "2 at 4: a=3@4")
	s.NotifyProgress()
	want(t, s, "1 at 4:")
	w.write("a=4")
	s.NotifyProgress() // must not overtake the event
	want(t, s, "1 at 5:", "0 at 5: a=4@5", "2 at 5: a=4@5")
}

// TestProgressIsMonotonic checks that no event newer than a progress notification precedes it. A
// client that reconnects resumes after the last notification, and would receive such an event
// twice.
func TestProgressIsMonotonic(t *testing.T) {
	w := newWorld(Options{})
	s := w.hub.NewStream()
	defer s.Close()
	s.Create(Spec{Key: []byte("a")})
	drain(s)
	w.write("a=1")
	s.Progress()
	w.write("a=2")
	want(t, s, "0 at 2: a=1@2", "-1 at 2:", "0 at 3: a=2@3")
}

// TestDeferredProgressDoesNotBlock requests progress while one watcher reads a long history. Other
// watchers must still be created and receive events in the meantime.
func TestDeferredProgressDoesNotBlock(t *testing.T) {
	w := newWorld(Options{ResponseBytes: 1}) // one response per revision
	for range 3 {
		w.source.write("a=1")
	}
	w.hub.Installed(w.source.revision)
	s := w.hub.NewStream()
	defer s.Close()
	s.Create(Spec{Key: []byte("b")})
	s.Create(Spec{Key: []byte("a"), Start: 2})
	for range 3 {
		s.Progress()
	}
	w.write("b=1")
	s.Create(Spec{Key: []byte("c")})
	want(t, s, "0 at 4: created", "1 at 4: created", "2 at 5: created", "1 at 2: a=1@2",
		"0 at 5: b=1@5", "1 at 3: a=1@3", "1 at 5: a=1@4", "-1 at 5:", "-1 at 5:")
}

// TestWatcherResumesAfterASnapshot checks that a watcher resumes at its own revision after a
// snapshot installation, without duplicates or gaps.
func TestWatcherResumesAfterASnapshot(t *testing.T) {
	w := newWorld(Options{})
	s := w.hub.NewStream()
	defer s.Close()
	s.Create(Spec{Key: []byte("a")})
	s.Create(Spec{Key: []byte("b")})
	s.Create(Spec{Key: []byte("a"), Start: 7})
	w.write("a=1")
	want(t, s, "0 at 1: created", "1 at 1: created", "2 at 1: created", "0 at 2: a=1@2")
	w.write("b=1") // applied but not delivered yet
	for i := range 5 {
		w.source.write(fmt.Sprintf("a=%d", i+2)) // revisions 4 to 8 arrive in the snapshot
	}
	w.hub.Installed(w.source.revision)
	w.write("b=2")
	want(t, s, "1 at 9: b=1@3 b=2@9", "0 at 9: a=2@4 a=3@5 a=4@6 a=5@7 a=6@8",
		"2 at 9: a=5@7 a=6@8")
	w.write("a=9")
	want(t, s, "0 at 10: a=9@10", "2 at 10: a=9@10")
}

// TestSlowWatcherMissesNoEventSilently checks that a slow watcher either continues from history or
// gets a compaction error, and never misses events silently.
func TestSlowWatcherMissesNoEventSilently(t *testing.T) {
	w := newWorld(Options{RingBytes: 3 * 165, ResponseBytes: 300})
	s := w.hub.NewStream()
	defer s.Close()
	s.Create(Spec{Key: []byte("a")})
	s.Create(Spec{Key: []byte("b"), Start: 3})
	want(t, s, "0 at 1: created", "1 at 1: created")
	for i := range 6 {
		w.write(fmt.Sprintf("a=%d", i), fmt.Sprintf("b=%d", i))
	}
	if len(w.hub.ring.events) > 4 || w.hub.ring.first < 6 {
		t.Fatalf("the ring has %d events from revision %d on", len(w.hub.ring.events),
			w.hub.ring.first)
	}
	want(t, s, "0 at 2: a=0@2", "0 at 3: a=1@3", "1 at 3: b=1@3", "0 at 4: a=2@4", "1 at 4: b=2@4",
		"0 at 5: a=3@5", "1 at 5: b=3@5", "0 at 6: a=4@6", "1 at 6: b=4@6", "0 at 7: a=5@7",
		"1 at 7: b=5@7")
	for i := range 6 {
		w.write(fmt.Sprintf("a=%d", i))
	}
	w.source.compacted = 9
	s.Create(Spec{Key: []byte("b"), Start: 8})
	s.Create(Spec{Key: []byte("b"), Start: 9})
	want(t, s, "2 at 13: created", "3 at 13: created", "2 at 0: canceled compacted 9",
		"0 at 0: canceled compacted 9")
	w.write("a=x", "b=x")
	want(t, s, "1 at 14: b=x@14", "3 at 14: b=x@14")
}

// TestStartRevisionIsValidated checks that start revisions are validated, and that a watcher with a
// future one receives no earlier events.
func TestStartRevisionIsValidated(t *testing.T) {
	w := newWorld(Options{})
	s := w.hub.NewStream()
	defer s.Close()
	s.Create(Spec{Key: []byte("a"), Start: -1})
	s.Create(Spec{Key: []byte("a"), Start: 4})
	s.Create(Spec{Key: []byte("a"), End: []byte{0}, Start: 3})
	want(t, s, "-1 at 1: created canceled because revision has been compacted", "0 at 1: created",
		"1 at 1: created")
	w.write("a=1")
	want(t, s)
	w.write("a=2")
	want(t, s, "1 at 3: a=2@3")
	w.write("a=3")
	want(t, s, "0 at 4: a=3@4", "1 at 4: a=3@4")
}

func TestHistoryFails(t *testing.T) {
	w := newWorld(Options{})
	w.write("a=1")
	s := w.hub.NewStream()
	defer s.Close()
	w.source.fail = errors.New("the disk is broken")
	s.Create(Spec{Key: []byte("a"), Start: 1})
	want(t, s, "0 at 2: created", "0 at 2: canceled because the disk is broken")
}

// TestPreviousValueErrorCancelsWatcher checks that a watcher with PrevKV is canceled if the
// previous value cannot be read, instead of receiving an event that suggests the key did not exist.
func TestPreviousValueErrorCancelsWatcher(t *testing.T) {
	w := newWorld(Options{})
	s := w.hub.NewStream()
	defer s.Close()
	s.Create(Spec{Key: []byte("a"), PrevKV: true})
	s.Create(Spec{Key: []byte("a")})
	w.write("a=1")
	want(t, s, "0 at 1: created", "1 at 1: created", "0 at 2: a=1@2", "1 at 2: a=1@2")
	w.write("a=2")
	w.source.fail = errors.New("the disk is broken")
	want(t, s, "0 at 3: canceled because the disk is broken", "1 at 3: a=2@3")
}

// TestStreamOpenedDuringApply opens a stream during an Apply call that is not recording events.
func TestStreamOpenedDuringApply(t *testing.T) {
	w := newWorld(Options{})
	if w.hub.Recording() {
		t.Fatal("events are recorded although there is no stream")
	}
	w.source.write("a=1")
	s := w.hub.NewStream()
	defer s.Close()
	s.Create(Spec{Key: []byte("a")})
	w.hub.Applied(w.source.revision, nil, false)
	w.write("a=2")
	want(t, s, "0 at 1: created", "0 at 3: a=1@2 a=2@3")
}

// TestWatchFromTheCompactedRevision checks that a watcher created after a compaction does not
// receive compacted previous values, even if an older watcher has cached them.
func TestWatchFromTheCompactedRevision(t *testing.T) {
	w := newWorld(Options{})
	s := w.hub.NewStream()
	defer s.Close()
	s.Create(Spec{Key: []byte("a"), PrevKV: true})
	drain(s)
	w.write("a=1")
	w.write("a=2")
	w.write("a=3")
	previous := func() (values []string) {
		t.Helper()
		var m pb.WatchResponse
		var b []byte
		for r := s.Next(); r != nil; r = s.Next() {
			b = r.AppendEvents(b)
		}
		if err := proto.Unmarshal(b, &m); err != nil {
			t.Fatal(err)
		}
		for _, e := range m.Events {
			values = append(values, string(e.PrevKv.GetValue()))
		}
		return values
	}
	if got := previous(); !slices.Equal(got, []string{"", "1", "2"}) {
		t.Fatalf("before the compaction: %q", got)
	}
	w.source.compacted = 3
	s.Create(Spec{Key: []byte("a"), PrevKV: true, Start: 3})
	if r := s.Next(); !r.Created {
		t.Fatalf("%+v", r)
	}
	if got := previous(); !slices.Equal(got, []string{"", "2"}) {
		t.Errorf("after the compaction: %q", got)
	}
}

// TestMessage checks that the shared event encoding decodes to the expected WatchResponse.
func TestMessage(t *testing.T) {
	w := newWorld(Options{})
	s := w.hub.NewStream()
	defer s.Close()
	w.write("a=1")
	s.Create(Spec{Key: []byte("a"), End: []byte("c"), PrevKV: true})
	s.Create(Spec{Key: []byte("a"), End: []byte("c")})
	drain(s)
	w.write("a=2", "b=1")
	w.write("-a")
	s.dropQueue() // one response for each watcher
	for _, prev := range []bool{true, false} {
		b, err := proto.Marshal(s.Next().Message())
		if err != nil {
			t.Fatal(err)
		}
		var m pb.WatchResponse
		if err := proto.Unmarshal(b, &m); err != nil {
			t.Fatal(err)
		}
		if len(m.Events) != 3 || len(m.ProtoReflect().GetUnknown()) != 0 {
			t.Fatalf("%v", &m)
		}
		for i, e := range m.Events {
			kv := w.source.events[i+1].KV
			if !proto.Equal(e.Kv, kv) {
				t.Errorf("event %d has %v, want %v", i, e.Kv, kv)
			}
			before, _ := w.source.Previous(kv.Key, kv.ModRevision-1)
			if prev && !proto.Equal(e.PrevKv, before) || !prev && e.PrevKv != nil {
				t.Errorf("event %d: previous value %v, want %v (%v)", i, e.PrevKv, before, prev)
			}
		}
		if m.Events[0].Type != 0 || m.Events[2].Type != 1 {
			t.Errorf("types: %v", m.Events)
		}
	}
}

func TestFragments(t *testing.T) {
	w := newWorld(Options{FragmentBytes: 48})
	s := w.hub.NewStream()
	defer s.Close()
	s.Create(Spec{Key: []byte("a"), End: []byte("z"), Fragment: true})
	s.Create(Spec{Key: []byte("a"), End: []byte("z")})
	drain(s)
	w.write("a=1", "b=1", "c=1", "d=1", "e=1")
	want(t, s, "0 at 2: a=1@2 b=1@2 ...", "0 at 2: c=1@2 d=1@2 ...", "0 at 2: e=1@2",
		"1 at 2: a=1@2 b=1@2 c=1@2 d=1@2 e=1@2")
}

func TestFull(t *testing.T) {
	w := newWorld(Options{})
	s := w.hub.NewStream()
	defer s.Close()
	for i := range maxControl {
		if s.Full() {
			t.Fatalf("full after %d", i)
		}
		s.Create(Spec{Key: []byte("a")})
	}
	if !s.Full() {
		t.Fatal("not full")
	}
	if s.Next(); s.Full() {
		t.Fatal("still full")
	}
	select {
	case <-s.NotFull():
	default:
		t.Fatal("the stream did not signal that it is no longer full")
	}
}
