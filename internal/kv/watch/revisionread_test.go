package watch

import (
	"slices"
	"testing"
)

// cacheStream returns a stream on the connection "client" that has requested progress once.
func cacheStream(w *world, spec Spec) *Stream {
	s := w.hub.NewStream()
	s.Connection = "client"
	s.Create(spec)
	s.Progress()
	drain(s)
	return s
}

var podCache = Spec{Key: []byte("/pods/"), End: []byte("/pods0"), Notify: true}

// progressOf returns the revisions of the stream's progress notifications.
func progressOf(s *Stream) (revisions []int64) {
	for r := s.Next(); r != nil; r = s.Next() {
		if r.WatchID == InvalidID {
			revisions = append(revisions, r.Revision)
		}
	}
	return revisions
}

func TestRevisionRead(t *testing.T) {
	silent := podCache
	silent.Notify = false
	bare := Spec{Key: []byte("/pods"), End: []byte("/podt"), Notify: true}
	for _, c := range []struct {
		name, connection, key string
		spec                  Spec
		off                   bool
		revision              int64
		want                  []int64
	}{
		{"Kubernetes", "client", "/pods", podCache, false, 2, []int64{2}},
		{"etcd's cache package", "client", "/pods/", podCache, false, 2, nil},
		{"that package without a slash", "client", "/pods", bare, false, 2, nil},
		{"another client", "other", "/pods", podCache, false, 2, nil},
		{"a watched key", "client", "/pods/a", podCache, false, 2, nil},
		{"no progress_notify", "client", "/pods", silent, false, 2, nil},
		{"turned off", "client", "/pods", podCache, true, 2, nil},
		{"already notified", "client", "/pods", podCache, false, 1, nil},
		{"ahead of the hub", "client", "/pods", podCache, false, 3, nil},
	} {
		w := newWorld(Options{NoEarlyProgress: c.off})
		s := cacheStream(w, c.spec)
		w.write("other=1")
		w.hub.RevisionRead(c.connection, []byte(c.key), c.revision)
		if got := progressOf(s); !slices.Equal(got, c.want) {
			t.Errorf("%s: got notifications of %v, want %v", c.name, got, c.want)
		}
	}
}

func TestRevisionReadNeedsAnEarlierRequest(t *testing.T) {
	w := newWorld(Options{})
	s := w.hub.NewStream()
	s.Connection = "client"
	s.Create(podCache)
	w.write("other=1")
	w.hub.RevisionRead("client", []byte("/pods"), 2)
	if got := progressOf(s); got != nil {
		t.Errorf("a client that never requests progress was notified of %v", got)
	}
}

func TestRevisionReadsDoNotPileUp(t *testing.T) {
	w := newWorld(Options{})
	s := cacheStream(w, podCache)
	for range 2 * maxControl {
		w.write("other=1")
		w.hub.RevisionRead("client", []byte("/pods"), w.hub.revision)
	}
	if len(s.control) != maxControl {
		t.Errorf("%d notifications are queued, want %d", len(s.control), maxControl)
	}
	s.Close()
	if len(w.hub.revisionReaders) > 0 || w.hub.hasRevisionReaders.Load() {
		t.Error("the hub retains the watcher of a closed stream")
	}
}
