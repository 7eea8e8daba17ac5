package watch

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// Source provides the data that a hub does not have in memory. Its methods must be safe for
// concurrent use.
type Source interface {
	// Revision returns the latest revision.
	Revision() int64
	// CompactRevision returns the compaction revision. Earlier events are not available.
	CompactRevision() int64
	// Changes lists the changes in the revisions [from, next); see mvcc.State.Changes.
	Changes(of mvcc.Selection, from, to int64, limit int) (_ []mvcc.Revision, next int64, _ error)
	// Events reads the events of the first n changes; see mvcc.State.Events.
	Events(changes []mvcc.Revision, maxBytes int) (_ []mvcc.Event, n int, _ error)
	// Previous returns the key-value pair at a revision, or nil if the key did not exist then.
	Previous(key []byte, revision int64) (*mvccpb.KeyValue, error)
}

// Options holds the limits of a hub. A zero field selects the default.
type Options struct {
	// RingBytes limits the memory used for recent events, including their encodings and previous
	// values. While watchers catch up, it also sets the size of their caches; see history.
	RingBytes int
	// ResponseBytes is the size after which a response ends at the next revision boundary. A
	// revision is split only if the watcher allows fragments.
	ResponseBytes int
	// FragmentBytes is the size above which a response is split, if the watcher allows fragments.
	FragmentBytes int
	// StreamWatchers limits the number of watchers on one stream.
	StreamWatchers int
	// RevisionBytes limits the events of one revision that a watcher receives, including previous
	// values. A watcher that exceeds it is canceled with ErrRevisionTooLarge. Only one stream at a
	// time reads a large revision from the store, so the limit holds for any number of watchers.
	// The default is no limit.
	RevisionBytes int
	// HistoryReads limits the streams that read events from the store or encode a large response,
	// at the same time; see slot. The default is no limit.
	HistoryReads int
	// NoEarlyProgress turns Stream.NotifyAdvance and Hub.RevisionRead off.
	NoEarlyProgress bool
}

// Default values for Options.
const (
	DefaultRingBytes      = 16 << 20
	DefaultResponseBytes  = 128 << 10
	DefaultFragmentBytes  = 2 << 20
	DefaultStreamWatchers = 1 << 18
)

func (o Options) withDefaults() Options {
	for _, d := range []struct {
		field     *int
		byDefault int
	}{
		{&o.RingBytes, DefaultRingBytes}, {&o.ResponseBytes, DefaultResponseBytes},
		{&o.FragmentBytes, DefaultFragmentBytes}, {&o.StreamWatchers, DefaultStreamWatchers},
		{&o.RevisionBytes, math.MaxInt},
		{&o.HistoryReads, math.MaxInt32},
	} {
		*d.field = cmp.Or(*d.field, d.byDefault)
	}
	return o
}

// Errors for a watcher that cannot be created. They are returned in Response.Reason.
var (
	// ErrEmptyRange is returned for a range that cannot contain any key.
	ErrEmptyRange = errors.New("watcher range is empty")
	// ErrDuplicateID is returned for a watch ID that is already in use on the stream.
	ErrDuplicateID = errors.New("duplicate watch ID")
	// ErrCompacted is returned for a negative start revision.
	ErrCompacted = mvcc.ErrCompacted
	// ErrTooMany is returned if the stream already has Options.StreamWatchers watchers.
	ErrTooMany = errors.New("too many watchers on one stream: open another watch stream")
	// ErrMemberFull is returned if Options.Watchers has no slot for the client.
	ErrMemberFull = errors.New("too many watchers for this member's memory budget: cancel " +
		"watchers, use another member, or raise --memory-budget")
)

// ErrRevisionTooLarge is the Response.Reason of a watcher that exceeded Options.RevisionBytes.
var ErrRevisionTooLarge = errors.New("the events " +
	"of one revision are too large for this member's memory budget: " +
	"read the keys again and watch from the revision of that read, or raise --memory-budget")

// Hub receives key changes and tracks all watchers. It implements store.Observer.
type Hub struct {
	opts      Options
	source    Source
	history   history
	reading   chan struct{} // semaphore for Options.HistoryReads
	large     chan struct{} // semaphore for the revisions above largeRevisionBytes
	delivered atomic.Uint64 // events delivered, counted once per watcher
	// permissionChanges counts the calls of PermissionsChanged. It is written with mu held.
	permissionChanges atomic.Uint64

	mu       sync.Mutex // guards the fields below and the streams
	revision int64      // latest revision reported by the store
	ring     ring
	misses   uint64    // see RingMisses
	streams  []*Stream // in order of creation
	watchers int
	// prevWatchers counts the watchers that request previous values. It is written with mu held.
	prevWatchers atomic.Int64
	single       map[string]*group // single-key watchers, by key
	ranges       intervals
	// awaitingAdvance holds the streams to wake at the next revision, whatever keys it changes.
	awaitingAdvance map[*Stream]struct{}
	// revisionReaders holds the watchers that RevisionRead notifies. hasRevisionReaders spares
	// reads the mutex while there are none. It is written with mu held.
	revisionReaders    map[revisionReader]*watcher
	hasRevisionReaders atomic.Bool
}

// NewHub returns a hub that starts at the current revision of source.
func NewHub(source Source, opts Options) *Hub {
	h := &Hub{
		opts: opts.withDefaults(), source: source, single: make(map[string]*group),
		revision: source.Revision(), awaitingAdvance: make(map[*Stream]struct{}),
		revisionReaders: make(map[revisionReader]*watcher),
	}
	h.history.source, h.history.maxBytes = source, h.opts.RingBytes
	h.reading = make(chan struct{}, h.opts.HistoryReads)
	h.large = make(chan struct{}, math.MaxInt32)
	if opts.RevisionBytes > 0 {
		h.large = make(chan struct{}, 1)
	}
	h.ring = ring{maxBytes: h.opts.RingBytes, first: h.revision + 1}
	return h
}

// Recording implements store.Observer. Events are needed only while there is a stream.
func (h *Hub) Recording() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.streams) > 0
}

// RecordingPrevious implements store.Observer.
func (h *Hub) RecordingPrevious() bool { return h.prevWatchers.Load() > 0 }

// Applied implements store.Observer.
func (h *Hub) Applied(revision int64, events []mvcc.Event, recorded bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if revision == h.revision {
		return
	}
	before := h.revision
	h.advanceLocked(revision)
	if !recorded {
		h.ring.reset(revision + 1)
		h.allBehind(before + 1) // a stream may have been opened during this Apply
		return
	}
	// A delete of many keys would need several times its memory for events that the ring evicts at
	// once. The watchers read those from the store.
	evicted := h.ring.countEvicted(events)
	if evicted > 0 {
		h.ring.reset(events[evicted-1].Revision.Main + 1)
		e := new(event)
		for _, change := range events[:evicted] {
			e.Event = change
			h.notify(e)
		}
	}
	added := newEvents(events[evicted:], false)
	h.ring.add(added)
	for _, e := range added {
		h.notify(e)
	}
}

// notify reports an event to the watchers of its key.
func (h *Hub) notify(e *event) {
	if g := h.single[string(e.KV.Key)]; g != nil {
		for _, w := range *g {
			w.changed(e)
		}
	}
	h.ranges.visit(e.KV.Key, func(w *watcher) { w.changed(e) })
}

// Installed implements store.Observer. All watchers continue by reading history from the store
// (invariant R16).
func (h *Hub) Installed(revision int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	before := h.revision
	h.advanceLocked(max(h.revision, revision))
	h.ring.reset(h.revision + 1)
	h.history.clear() // it may hold the read errors of a database that has been repaired
	h.allBehind(before + 1)
}

// allBehind marks every watcher as possibly having events from revision since onward.
func (h *Hub) allBehind(since int64) {
	for _, s := range h.streams {
		s.dropQueue()
		for _, id := range slices.Sorted(maps.Keys(s.watchers)) {
			if w := s.watchers[id]; w.next <= h.revision {
				w.fallBehind(since, h.revision)
			}
		}
	}
}

// charge adds moreBytes to the memory accounted to an event.
func (h *Hub) charge(e *event, moreBytes int) {
	switch {
	case e.cached:
		h.history.charge(0, moreBytes)
	case !e.fromStore:
		h.mu.Lock()
		defer h.mu.Unlock()
		h.ring.charge(e, moreBytes)
	}
}

func (h *Hub) index(w *watcher) {
	h.watchers++
	if w.prevAfter != noPrev {
		h.prevWatchers.Add(1)
	}
	if !w.singleKey {
		h.ranges.add(w)
		return
	}
	g := h.single[w.interval.start]
	if g == nil {
		g = &group{}
		h.single[w.interval.start] = g
	} else {
		w.interval.start = (*g)[0].interval.start // share one copy of the key
	}
	g.add(w)
}

func (h *Hub) forget(w *watcher) {
	h.watchers--
	if w.prevAfter != noPrev {
		h.prevWatchers.Add(-1)
	}
	if slots := w.stream.Slots; slots != nil {
		slots.Release()
	}
	if !w.singleKey {
		h.stopFollowingReads(w)
		h.ranges.remove(w)
		return
	}
	g := h.single[w.interval.start]
	if g.remove(w); len(*g) == 0 {
		delete(h.single, w.interval.start)
	}
}

// Counts holds the statistics of a hub.
type Counts struct {
	Streams, Watchers int
	// Slow is the number of watchers that must read from the store, because the events that they
	// need are no longer in the ring.
	Slow int
	// Pending is the number of revisions that remain to be delivered or skipped, summed over all
	// watchers that may have undelivered events.
	Pending int64
	// Delivered is the total number of events delivered, counted once per watcher.
	Delivered uint64
}

// Counts returns the current statistics.
func (h *Hub) Counts() Counts {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := Counts{Streams: len(h.streams), Watchers: h.watchers, Delivered: h.delivered.Load()}
	for _, s := range h.streams {
		slow := make(map[*watcher]struct{})
		count := func(w *watcher, from, to int64) {
			if w.gone {
				return
			}
			if c.Pending += max(to+1-from, 0); from < h.ring.first {
				slow[w] = struct{}{}
			}
		}
		for _, d := range s.queue.pending() {
			count(d.watcher, d.revision, d.revision)
		}
		for _, w := range s.behind {
			count(w, w.next, h.revision)
		}
		c.Slow += len(slow)
	}
	return c
}
