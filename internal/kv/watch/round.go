package watch

import (
	"errors"
	"slices"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// roundDeliveries is the maximum number of deliveries in one round.
const roundDeliveries = 64

// Next returns the next response to send, or nil if there is none at the moment.
func (s *Stream) Next() *Response {
	for len(s.ready) == 0 {
		if s.slot.release(s.hub); !s.round() {
			return nil
		}
	}
	r := s.ready[0]
	s.ready[0] = nil
	s.ready = s.ready[1:]
	if r.size > minSlotBytes {
		s.slot.keep(s.hub)
	} else {
		s.slot.release(s.hub)
	}
	if !r.splittable {
		return r
	}
	fragments := r.split(s.hub.opts.FragmentBytes)
	if len(fragments) > 1 {
		s.ready = append(fragments[1:], s.ready...)
	}
	return fragments[0]
}

// round prepares the next control response or, if there is none, collects events. It returns false
// if there was nothing to do. s.ready must be empty.
//
// All queued deliveries alternate with one response for one watcher that is behind. A current
// watcher thus waits for at most one such response, and a busy one starves no other.
func (s *Stream) round() bool {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	for s.unchecked {
		s.recheckLocked()
	}
	if c, ok := s.nextControl(); ok {
		if w := c.announces; w != nil {
			if w.announced = true; w.start > c.response.Revision+1 {
				s.deferredProgress = nil // it would make the client resume w before its start
			}
		}
		s.ready = append(s.ready, c.response)
		return true
	}
	// Stop at the revision of a deferred progress notification, so that it can be sent. During a
	// long replay, that would hold up the other watchers, so the notification advances instead.
	upTo := h.revision
	if len(s.deferredProgress) > 0 && !(s.replaying && len(s.behind) > 0) {
		upTo = s.deferredProgress[0].Revision
	}
	if s.queue.removed >= s.catchUpAfter {
		return s.catchUp(upTo) || s.deliver(upTo)
	}
	return s.deliver(upTo) || s.catchUp(upTo)
}

// deliver prepares the first deliveries up to a revision, and reports whether there were any. It
// releases the hub's mutex meanwhile, which would otherwise block the apply goroutine.
func (s *Stream) deliver(upTo int64) bool {
	var buffer [roundDeliveries]delivery
	taken := buffer[:copy(buffer[:], s.queue.pending())]
	for len(taken) > 0 && taken[len(taken)-1].revision > upTo {
		taken = taken[:len(taken)-1]
	}
	if len(taken) == 0 {
		return false
	}
	h, before, recent := s.hub, s.queue.removed, s.hub.ring
	if taken[0].revision < recent.first {
		h.misses++
		taken = taken[:1] // a read from the store can be slow, so do not hold back its result
	}
	h.mu.Unlock()
	responses, n := make([]Response, len(taken)), 0
	// Limit the memory held for a client that does not read.
	for size := 0; n < len(taken) && size < h.opts.ResponseBytes; n++ {
		d := taken[n]
		newCollector(&responses[n], d.watcher, &recent, d.revision).collectDelivery(d)
		size += responses[n].size
	}
	s.ready = slices.Grow(s.ready, n)
	h.mu.Lock()
	// If the queue was dropped meanwhile, the watchers catch up from where finish leaves them.
	s.queue.removeUpTo(before+uint64(n), roundDeliveries+2*len(s.watchers))
	for i, d := range taken[:n] {
		s.finish(d.watcher, &responses[i])
	}
	return true
}

// catchUp is like deliver, for the next response of the first watcher that is behind.
func (s *Stream) catchUp(upTo int64) bool {
	i := slices.IndexFunc(s.behind, func(w *watcher) bool {
		return w.next <= upTo || w.gone || w.next > w.last
	})
	if i < 0 {
		return false
	}
	h, w := s.hub, s.behind[i]
	s.behind[i], s.behind[0] = s.behind[0], nil
	s.behind = s.behind[1:]
	if w.gone || w.next > w.last {
		w.behind = false
		return true
	}
	from, recent, r := w.next, h.ring, new(Response)
	if from < recent.first {
		h.misses++
	}
	h.mu.Unlock()
	if w.unverifiedStart && from < h.source.CompactRevision() {
		r.Reason = ErrCompacted // even if the events are still in the ring
	} else {
		newCollector(r, w, &recent, upTo).collectFrom(from)
	}
	h.mu.Lock()
	s.finish(w, r)
	if w.behind, w.unverifiedStart = !w.gone && w.next <= w.last, false; w.behind {
		s.behind = append(s.behind, w)
	}
	s.catchUpAfter, s.replaying = s.queue.added, w.behind && w.next <= upTo
	s.reportLongSearch(w, r)
	return true
}

// longSearchTurns is the number of turns without events from which a search counts as long.
const longSearchTurns = 8

// reportLongSearch makes an empty response ready as a progress notification during a long search,
// so that a client that is disconnected does not start over. The caller holds the hub's mutex.
func (s *Stream) reportLongSearch(w *watcher, r *Response) {
	if w.emptyTurns++; len(r.events) > 0 || w.gone {
		w.emptyTurns = 0
	}
	if w.notify && w.emptyTurns >= longSearchTurns {
		s.ready, s.sentRevision = append(s.ready, r), max(s.sentRevision, r.Revision)
	}
	if !w.behind {
		w.emptyTurns = 0
	}
}

// finish advances a watcher past a collected response, and makes the response ready unless it is
// empty. The caller holds the hub's mutex.
func (s *Stream) finish(w *watcher, r *Response) {
	if w.gone {
		return
	}
	if r.Reason != nil {
		r = s.cancelWithError(w, r.Reason)
	} else if w.next = max(w.next, r.Revision+1); len(r.events) == 0 {
		return
	}
	w.sentEvents = true
	s.hub.delivered.Add(uint64(r.EventCount()))
	s.ready, s.sentRevision = append(s.ready, r), max(s.sentRevision, r.Revision)
}

// dropQueue makes the watchers in the queue catch up instead. The caller holds the hub's mutex.
func (s *Stream) dropQueue() {
	for _, d := range s.queue.pending() {
		d.watcher.fallBehind(d.revision, d.revision)
	}
	s.queue.removeUpTo(s.queue.added, 0)
}

// nextControl dequeues the next control response that may be sent. A progress notification may have
// to wait for a watcher that is reading a long history. Other responses overtake it, because the
// client could otherwise create no watchers in the meantime. The caller holds the hub's mutex.
func (s *Stream) nextControl() (c control, ok bool) {
	for {
		if len(s.deferredProgress) > 0 {
			c.response = s.deferredProgress[0]
			c.response.Revision = max(c.response.Revision, s.sentRevision)
			if !s.hasUndelivered(c.response.Revision) {
				s.deferredProgress = slices.Delete(s.deferredProgress, 0, 1)
				break
			}
		}
		if len(s.control) == 0 {
			return control{}, false
		}
		c = s.control[0]
		s.control[0] = control{}
		if s.control = s.control[1:]; len(s.control) == 0 {
			s.control = nil // free the array, which may never be needed again
		}
		wait.Signal(s.notFull)
		if !c.progress {
			break
		}
		s.deferredProgress = append(s.deferredProgress[:min(len(s.deferredProgress), 1)],
			c.response)
	}
	s.sentRevision = max(s.sentRevision, c.response.Revision)
	return c, true
}

// hasUndelivered reports whether a watcher whose creation has been confirmed to the client may have
// undelivered events at or before the revision.
func (s *Stream) hasUndelivered(revision int64) bool {
	if queued := s.queue.pending(); len(queued) > 0 && queued[0].revision <= revision {
		return true
	}
	return slices.ContainsFunc(s.behind, func(w *watcher) bool {
		return w.announced && !w.gone && w.next <= revision
	})
}

// cancelWithError cancels a watcher whose events cannot be delivered (invariant R17). The caller
// holds the hub's mutex.
func (s *Stream) cancelWithError(w *watcher, err error) *Response {
	s.removeLocked(w)
	if errors.Is(err, ErrCompacted) {
		return &Response{
			WatchID: w.id, Canceled: true, CompactRevision: s.hub.source.CompactRevision(),
		}
	}
	return &Response{WatchID: w.id, Canceled: true, Reason: err, Revision: s.hub.revision}
}
