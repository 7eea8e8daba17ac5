package watch

import "slices"

// Progress requests one progress notification for all watchers, with the watch ID InvalidID. It is
// sent once all events up to the current revision have been delivered (invariant R15). The request
// is ignored if the stream has no watchers, or if a watcher starts at a future revision. While
// one notification is deferred, further requests are coalesced.
func (s *Stream) Progress() {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, w := range s.watchers {
		h.followReads(w)
	}
	s.progressLocked()
}

func (s *Stream) progressLocked() {
	h := s.hub
	if s.closed || len(s.watchers) == 0 {
		return
	}
	for _, w := range s.watchers {
		if w.start > h.revision {
			return
		}
	}
	s.progressRevision = h.revision
	s.enqueue(control{response: &Response{WatchID: InvalidID, Revision: h.revision},
		progress: true})
}

// NotifyProgress queues a progress notification for each watcher that requested them and has
// received no events since the last call. It does nothing while Full is true, because notifications
// would pile up for a client that reads slowly.
func (s *Stream) NotifyProgress() {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(s.control) >= maxControl {
		return
	}
	var quiet []int64
	for id, w := range s.watchers {
		if w.notify && w.announced && !w.sentEvents && w.idle() && w.start <= h.revision {
			quiet = append(quiet, id)
		}
		w.sentEvents = false
	}
	s.enqueueProgress(quiet)
}

// NotifyAdvance queues a progress notification for each watcher that requested them, if the
// revision has advanced since the last call of NotifyAdvance or Progress. It returns the number of
// watchers that it examined, by which the caller must limit its rate of calls.
//
// Only the goroutine that calls Next may call it. It returns 0 if it has to wait for a new revision
// or for the delivery of responses. Wake then signals when to call Next and NotifyAdvance again.
func (s *Stream) NotifyAdvance() int {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.opts.NoEarlyProgress || s.closed || len(s.control) > 0 {
		return 0
	}
	if s.hasUndelivered(h.revision) { // never overtake an event (invariant R15)
		return 0
	}
	if s.progressRevision == h.revision {
		h.awaitingAdvance[s] = struct{}{}
		return 0
	}
	s.progressRevision = h.revision
	var ids []int64
	for id, w := range s.watchers {
		if w.notify && w.start <= h.revision && !h.hasDeliveredNewest(w) {
			ids = append(ids, id)
		}
	}
	s.enqueueProgress(ids)
	return len(s.watchers)
}

// hasDeliveredNewest reports whether w has received the newest event, which makes a notification
// redundant. The caller holds the hub's mutex.
func (h *Hub) hasDeliveredNewest(w *watcher) bool {
	events := h.ring.events
	return w.next > h.revision && len(events) > 0 && w.matches(events[len(events)-1])
}

// enqueueProgress queues a notification of the current revision for each watcher. The caller holds
// the hub's mutex.
func (s *Stream) enqueueProgress(ids []int64) {
	slices.Sort(ids)
	for _, id := range ids {
		s.enqueue(control{response: &Response{WatchID: id, Revision: s.hub.revision}})
	}
}

// advanceLocked sets the revision, and wakes the streams whose NotifyAdvance waits for that.
func (h *Hub) advanceLocked(revision int64) {
	h.revision = revision
	for s := range h.awaitingAdvance {
		s.wake()
	}
	clear(h.awaitingAdvance)
}
