package watch

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// oneSlot implements budget.Slots.
type oneSlot struct{ taken atomic.Bool }

func (s *oneSlot) Acquire() bool { return !s.taken.Swap(true) }
func (s *oneSlot) Release()      { s.taken.Store(false) }

func TestStreamsShareTheWatcherLimit(t *testing.T) {
	w, slots := newWorld(Options{}), new(oneSlot)
	first, second := w.hub.NewStream(), w.hub.NewStream()
	first.Slots, second.Slots = slots, slots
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

// slowSource completes one Changes call for each value that is sent on proceed.
type slowSource struct {
	*fakeSource
	started atomic.Int32
	proceed chan struct{}
}

func (s *slowSource) Changes(_ mvcc.Selection, _, to int64, _ int) ([]mvcc.Revision, int64, error) {
	s.started.Add(1)
	<-s.proceed
	return nil, to + 1, nil
}

func TestHistoryReadsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, streams = 2, 4
		source := &slowSource{fakeSource: newFakeSource(), proceed: make(chan struct{})}
		source.write("a=1")
		hub := NewHub(source, Options{HistoryReads: limit})
		for i := range byte(streams) {
			s := hub.NewStream()
			s.Create(Spec{Key: []byte{i}, Start: 1})
			go drain(s)
		}
		for done := range int32(streams) {
			synctest.Wait()
			if got, want := source.started.Load(), min(done+limit, streams); got != want {
				t.Errorf("%d reads have started after %d completed, want %d", got, done, want)
			}
			source.proceed <- struct{}{}
		}
	})
}

func TestLargeResponsesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(Options{HistoryReads: 1})
		streams := []*Stream{w.hub.NewStream(), w.hub.NewStream(), w.hub.NewStream()}
		for _, s := range streams {
			s.Create(Spec{Key: []byte("a")})
			drain(s)
		}
		w.write("a=" + strings.Repeat("x", 1<<20))
		began := time.Now()
		drain(streams[0])
		streams[1].Next() // its client does not read
		if waited := time.Since(began); waited != 0 {
			t.Errorf("waited %v for a stream that has sent its response", waited)
		}
		if n := len(drain(streams[2])); n != 1 || time.Since(began) != slotTimeout {
			t.Errorf("got %d responses after %v", n, time.Since(began))
		}
	})
}

// writeLarge makes one revision of several times largeRevisionBytes, and returns its event count.
func (w *world) writeLarge() int {
	var changes []string
	for i := range 3 * largeRevisionBytes / (64 << 10) {
		changes = append(changes, fmt.Sprint("a", i, "=", strings.Repeat("x", 64<<10)))
	}
	w.write(changes...)
	return len(changes)
}

func TestLargeRevisionsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(Options{RingBytes: 1 << 20, RevisionBytes: 1 << 30})
		streams := []*Stream{w.hub.NewStream(), w.hub.NewStream()}
		for _, s := range streams {
			s.Create(Spec{Key: []byte("a"), End: []byte("b")})
			drain(s)
		}
		count, began := w.writeLarge(), time.Now()
		for i, s := range streams { // their clients do not read
			got := s.Next().EventCount()
			if waited := time.Since(began); got != count || waited != time.Duration(i)*slotTimeout {
				t.Errorf("stream %d got %d of %d events after %v", i, got, count, waited)
			}
		}
	})
}

func TestEvictedRevisionAllocatesNoEvents(t *testing.T) {
	w := newWorld(Options{RingBytes: 1 << 10})
	changes := make([]mvcc.Event, 10_000)
	for i := range changes {
		changes[i].KV = &mvccpb.KeyValue{Key: []byte("a")}
	}
	revision := w.source.revision
	allocations := testing.AllocsPerRun(1, func() {
		revision++
		for i := range changes {
			changes[i].Revision.Main = revision
		}
		w.hub.Applied(revision, changes, true)
	})
	if allocations > 10 {
		t.Errorf("%v allocations", allocations)
	}
}

func TestWatcherDoesNotListAWholeLargeRevision(t *testing.T) {
	w := newWorld(Options{RingBytes: 1 << 10})
	s := w.hub.NewStream()
	defer s.Close()
	s.Create(Spec{Key: []byte("a"), End: []byte("b")})
	drain(s)
	changes := make([]string, 2*minListed+1)
	for i := range changes {
		changes[i] = fmt.Sprint("a", i, "=x")
	}
	w.write(changes...)
	if got := s.Next().EventCount(); got != len(changes) || w.source.mostListed > minListed {
		t.Errorf("got %d of %d events, in lists of %d", got, len(changes), w.source.mostListed)
	}
}
