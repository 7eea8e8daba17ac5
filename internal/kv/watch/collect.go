package watch

import (
	"errors"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// maxScanned is the number of events in the ring buffer above which a search of the index is
// cheaper than testing each of them.
const maxScanned = 512

// collector builds one response of a watcher, without the hub's mutex. If the events cannot be
// delivered, it sets the response's Reason.
type collector struct {
	*Response
	w *watcher
	// recent is a copy of the ring buffer, whose events are never modified.
	recent *ring
}

// newCollector prepares r for w's events up to a revision.
func newCollector(r *Response, w *watcher, recent *ring, upTo int64) collector {
	*r = Response{
		WatchID: w.id, Revision: upTo, prevAfter: w.prevAfter, hub: w.stream.hub,
		splittable: w.fragment, attributed: w.attributed,
	}
	r.events = r.first[:0]
	return collector{r, w, recent}
}

// collectDelivery adds the events of a delivery.
func (c collector) collectDelivery(d delivery) {
	if d.revision >= c.recent.first {
		c.addEvents(c.recent.from(d.revision)[d.first : d.last+1])
		return
	}
	// The list is made in parts, because every watcher holds it while it waits for its slot.
	var changes []mvcc.Revision
	for sub := d.first; sub <= d.last && c.Reason == nil; sub++ {
		changes = append(changes, mvcc.Revision{Main: d.revision, Sub: sub})
		if len(changes) == minListed || sub == d.last {
			c.addChanges(changes, true)
			changes = changes[:0]
		}
	}
}

// collectFrom adds the events from a revision onward. It lowers Revision if some remain.
func (c collector) collectFrom(from int64) {
	inRing := from >= c.recent.first
	if inRing && len(c.recent.from(from)) <= maxScanned {
		c.addEvents(c.recent.from(from))
		return
	}
	c.w.stream.slot.acquire(c.hub)
	listed, shared, err := c.hub.history.list(c.w.selection(), from, c.Revision)
	switch {
	case inRing && errors.Is(err, ErrCompacted): // the ring still has the events
		c.addEvents(c.recent.from(from))
	case err != nil:
		c.Reason = err
	default:
		c.Revision = listed.next - 1
		c.addChanges(listed.changes, shared)
	}
}

// addChanges is like addEvents, for changes whose events may have to be read from the store.
func (c collector) addChanges(changes []mvcc.Revision, shared bool) {
	for len(changes) > 0 && c.accepts(changes[0].Main) {
		if change := changes[0]; change.Main >= c.recent.first {
			c.add(c.recent.from(change.Main)[change.Sub])
			changes = changes[1:]
			continue
		}
		// Events that do not fit into the response would have to be read again.
		wanted, maxBytes := len(changes), c.hub.opts.ResponseBytes
		if c.size >= maxBytes {
			wanted = countBefore(changes, changes[0].Main+1)
		} else if maxBytes -= c.size; c.prevAfter != noPrev {
			maxBytes -= maxBytes / 2
		}
		c.w.stream.slot.acquire(c.hub)
		if c.size > largeRevisionBytes {
			c.w.stream.slot.acquireLarge(c.hub)
		}
		events, n, err := c.hub.history.read(changes[:wanted], maxBytes, shared)
		c.Reason, changes = err, changes[n:]
		before, beforeBytes := len(c.events), c.size
		c.addEvents(events)
		if c.w.stream.OnlyEncodes && beforeBytes > minSlotBytes && c.Reason == nil {
			c.pack(before, beforeBytes)
		}
	}
}

// pack replaces the events from an offset on with their encoding. The event of a deleted key takes
// two to ten times as much memory. fromBytes is the size of the events before that offset.
func (c collector) pack(from, fromBytes int) {
	part := *c.Response
	part.events = c.events[from:]
	sizeBytes := part.wireBytes()
	// Large events would save little, and could not be split into fragments afterward.
	if sizeBytes == 0 || sizeBytes > DefaultResponseBytes {
		return
	}
	e := &event{packed: int32(len(part.events))}
	e.Revision = c.events[len(c.events)-1].Revision
	e.encoded.own = part.AppendEvents(make([]byte, 0, sizeBytes))
	clear(part.events)
	c.events = append(c.events[:from], e)
	c.size = fromBytes + e.encoded.size()
}

// addEvents adds the events that match the watcher, until the response is full.
func (c collector) addEvents(events []*event) {
	for _, e := range events {
		if !c.accepts(e.Revision.Main) {
			return
		}
		if c.w.matches(e) {
			c.add(e)
		}
	}
}

// accepts reports whether the events of a revision belong in the response. A full response ends
// with the revision before.
func (c collector) accepts(revision int64) bool {
	if c.size >= c.hub.opts.ResponseBytes && c.events[len(c.events)-1].Revision.Main != revision {
		c.Revision = min(c.Revision, revision-1)
	}
	return c.Reason == nil && revision <= c.Revision
}

func (c collector) add(e *event) {
	c.events = append(c.events, e)
	c.size += e.PairBytes()
	if e.Revision.Main > c.prevAfter {
		prev, err := e.previous(c.hub)
		c.size, c.Reason = c.size+prev.size(), err
	}
	if c.size-c.hub.opts.ResponseBytes > c.hub.opts.RevisionBytes {
		c.Reason = ErrRevisionTooLarge
	}
}
