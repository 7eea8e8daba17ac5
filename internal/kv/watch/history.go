package watch

import (
	"slices"
	"sync"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

const (
	// A listing has between minListed and maxListed changes, if that many remain. A longer one
	// saves searches of the index, and a shorter one leaves space for other selections.
	minListed, maxListed = 1 << 10, 16 << 10
	// maxListings limits the listings of one selection, whose watchers may be far apart.
	maxListings = 8
	// listingBytes is the memory of a listing without its keys and changes, and changeBytes is
	// that of a change.
	listingBytes, changeBytes = 256, 16
)

// history reads the events that the ring buffer lacks. Watchers tend to catch up together, after a
// restart or a failover, so it caches both steps of a read: watchers with the same selection share
// the search of the index, and the events with their encodings.
//
// Each of the two caches is emptied when it is full. No watcher holds on to any part of them, so a
// slow client only loses the sharing.
type history struct {
	source Source

	mu          sync.Mutex // guards the fields below; acquired last
	maxBytes    int        // for the events; the listings may take half as much
	selections  map[mvcc.Selection]*listings
	listedBytes int
	events      map[mvcc.Revision]*event
	eventBytes  int
	used        bool // since the last resize
}

// listings holds the most recent listings of one selection.
type listings struct {
	mu     sync.Mutex // held during a search, so that other watchers wait for its result
	recent []listing
	// furthest is the highest revision from which a watcher has continued. shared is set once
	// another one follows.
	furthest int64
	shared   bool
}

// listing is a result of Source.Changes, for the revisions in [from, next). It is immutable.
type listing struct {
	from, next int64
	changes    []mvcc.Revision
}

// list is like Source.Changes. It also reports whether several watchers read the selection.
func (h *history) list(of mvcc.Selection, from, to int64) (_ listing, shared bool, _ error) {
	if from < h.source.CompactRevision() {
		return listing{}, false, ErrCompacted
	}
	cached, limit := h.listingsOf(of)
	cached.mu.Lock()
	defer cached.mu.Unlock()
	cached.shared = cached.shared || from <= cached.furthest
	cached.furthest = max(cached.furthest, from)
	for _, l := range slices.Backward(cached.recent) {
		if l.from <= from && from < l.next {
			next := min(l.next, to+1)
			changes := l.changes[countBefore(l.changes, from):countBefore(l.changes, next)]
			return listing{from, next, changes}, cached.shared, nil
		}
	}
	changes, next, err := h.source.Changes(of, from, to, limit)
	if err != nil {
		return listing{}, false, err
	}
	cached.add(listing{from, next, changes})
	h.charge(listingBytes+len(of.Key)+len(of.End)+changeBytes*len(changes), 0)
	return listing{from, next, changes}, cached.shared, nil
}

// add keeps a listing. It joins short ones, so that a quiet range needs one for its whole history.
func (c *listings) add(l listing) {
	for i, old := range c.recent {
		if old.next == l.from && len(old.changes)+len(l.changes) <= minListed {
			c.recent[i] = listing{old.from, l.next, slices.Concat(old.changes, l.changes)}
			return
		}
	}
	if len(c.recent) == maxListings {
		c.recent = slices.Delete(c.recent, 0, 1)
	}
	c.recent = append(c.recent, l)
}

// countBefore returns the number of changes before a revision.
func countBefore(changes []mvcc.Revision, revision int64) int {
	i, _ := slices.BinarySearchFunc(changes, mvcc.Revision{Main: revision}, mvcc.Revision.Compare)
	return i
}

// listingsOf returns the listings of a selection, and the limit for a new one.
func (h *history) listingsOf(of mvcc.Selection) (_ *listings, limit int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.used = true; h.selections == nil {
		h.selections = make(map[mvcc.Selection]*listings)
	}
	if h.selections[of] == nil {
		h.selections[of] = new(listings)
	}
	share := h.maxBytes / (changeBytes * maxListings * len(h.selections))
	return h.selections[of], min(max(share, minListed), maxListed)
}

// read is like Source.Events. It caches the events only if they are shared.
func (h *history) read(
	changes []mvcc.Revision, maxBytes int, shared bool,
) (_ []*event, n int, _ error) {
	if events := h.cached(changes, maxBytes); len(events) > 0 {
		return events, len(events), nil
	}
	read, n, err := h.source.Events(changes, maxBytes)
	if err != nil {
		return nil, 0, err
	}
	events := newEvents(read, true)
	if !shared {
		return events, n, nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.events == nil {
		h.events = make(map[mvcc.Revision]*event)
	}
	for _, e := range events {
		h.events[e.Revision], e.cached = e, true
		h.eventBytes += e.SizeBytes()
	}
	h.trimLocked(h.maxBytes)
	return events, n, nil
}

// cached returns the events of the first changes, as far as the cache has them.
func (h *history) cached(changes []mvcc.Revision, maxBytes int) (events []*event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.used = true
	for _, change := range changes {
		e := h.events[change]
		if e == nil || maxBytes <= 0 {
			break
		}
		events, maxBytes = append(events, e), maxBytes-e.SizeBytes()
	}
	return events
}

// charge adds to the sizes of the caches.
func (h *history) charge(listedBytes, eventBytes int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.listedBytes += listedBytes
	h.eventBytes += eventBytes
	h.trimLocked(h.maxBytes)
}

func (h *history) trimLocked(maxBytes int) {
	if h.listedBytes >= maxBytes/2 {
		h.selections, h.listedBytes = nil, 0
	}
	if h.eventBytes >= maxBytes {
		h.events, h.eventBytes = nil, 0
	}
}

// resize sets the limit. It empties the caches if they have not been used since the last call.
func (h *history) resize(maxBytes int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.trimLocked(maxBytes); !h.used {
		h.trimLocked(0)
	}
	h.maxBytes, h.used = maxBytes, false
}

func (h *history) clear() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.trimLocked(0)
}

func (h *history) sizeBytes() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.listedBytes + h.eventBytes
}
