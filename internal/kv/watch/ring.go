package watch

import (
	"slices"
	"sort"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// ring buffers the most recent events. Invariant: it holds all events of the revisions from first
// to the latest.
type ring struct {
	events   []*event
	bytes    int
	maxBytes int
	first    int64
	// evictedBytes is the size of the events evicted since the events slice was last reallocated.
	// Its backing array may still reference them, which keeps them from being garbage collected.
	evictedBytes int
	// searched and found are the last argument and result of from, in a reader's copy of the ring.
	searched int64
	found    []*event
}

// reset empties the ring. The next revision to be added is first.
func (r *ring) reset(first int64) {
	for _, e := range r.events {
		e.inRing = false
	}
	r.events, r.bytes, r.first, r.evictedBytes = nil, 0, first, 0
}

// add appends the events of newer revisions, and evicts the oldest revisions if the ring is too
// large.
func (r *ring) add(events []*event) {
	r.events = append(r.events, events...)
	for _, e := range events {
		e.inRing = true
		r.bytes += e.SizeBytes()
	}
	r.trim()
}

// countEvicted returns how many of the changes belong to revisions that the later ones would evict.
func (r *ring) countEvicted(changes []mvcc.Event) int {
	size := 0
	for i, change := range slices.Backward(changes) {
		size += change.SizeBytes()
		if size <= r.maxBytes {
			continue
		}
		for i < len(changes) && changes[i].Revision.Main == change.Revision.Main {
			i++
		}
		return i
	}
	return 0
}

// charge adds the size of an event's encoding to the size of the ring.
func (r *ring) charge(e *event, moreBytes int) {
	if !e.inRing {
		return
	}
	e.extraBytes += moreBytes
	r.bytes += moreBytes
	r.trim()
}

func (r *ring) trim() {
	for r.bytes > r.maxBytes && len(r.events) > 0 {
		oldest := r.events[0].Revision.Main
		for len(r.events) > 0 && r.events[0].Revision.Main == oldest {
			e := r.events[0]
			e.inRing = false
			size := e.SizeBytes() + e.extraBytes
			r.bytes -= size
			r.evictedBytes += size
			r.events = r.events[1:]
		}
		r.first = oldest + 1
	}
	// Readers use the backing array without the lock, so evicted slots cannot be cleared. After
	// many small events, the array could keep very many large ones alive, so copy it from time to
	// time.
	if r.evictedBytes > r.maxBytes/4 {
		r.events, r.evictedBytes = slices.Clone(r.events), 0
	}
}

// from returns the events from revision rev onward. rev must be at least r.first. r must be a copy.
func (r *ring) from(rev int64) []*event {
	if rev != r.searched {
		i := sort.Search(len(r.events), func(i int) bool {
			return r.events[i].Revision.Main >= rev
		})
		r.searched, r.found = rev, r.events[i:]
	}
	return r.found
}

// ResizeRing replaces Options.RingBytes, and evicts the events that no longer fit. Call it
// periodically: it also frees the caches of watchers that have caught up.
func (h *Hub) ResizeRing(sizeBytes int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ring.maxBytes = sizeBytes
	h.ring.trim()
	h.history.resize(sizeBytes)
}

// RingBytes returns the memory that the ring buffer and those caches use.
func (h *Hub) RingBytes() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ring.bytes + h.ring.evictedBytes + h.history.sizeBytes()
}

// RingMisses returns how often watchers needed events that were not in the ring buffer.
func (h *Hub) RingMisses() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.misses
}
