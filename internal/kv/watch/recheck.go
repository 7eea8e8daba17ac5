package watch

import (
	"cmp"
	"maps"
	"slices"
)

// NewRecheckedStream is like NewGuardedStream, for watchers whose permission can be revoked. After
// each Hub.PermissionsChanged, Next calls recheck with the range of every watcher, in the same form
// as in a Spec, and cancels the watchers for which it returns an error.
func (h *Hub) NewRecheckedStream(
	permit func(Spec) error, recheck func(key, end []byte) error,
) *Stream {
	s := h.NewGuardedStream(permit)
	h.mu.Lock()
	defer h.mu.Unlock()
	s.recheck = recheck
	return s
}

// PermissionsChanged makes every stream check its watchers before it collects another event. It
// must be called before the Applied or Installed that reports later changes. The checks run in the
// streams' goroutines, so they do not delay the caller.
func (h *Hub) PermissionsChanged() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.permissionChanges.Add(1)
	for _, s := range h.streams {
		if s.recheck != nil && len(s.watchers) > 0 {
			s.unchecked = true
			s.wake()
		}
	}
}

// recheckLocked cancels the watchers that are no longer permitted. It releases the hub's mutex
// during the checks, so unchecked may be set again when it returns.
func (s *Stream) recheckLocked() {
	h := s.hub
	s.unchecked = false
	watchers := slices.Collect(maps.Values(s.watchers))
	h.mu.Unlock()
	slices.SortFunc(watchers, func(a, b *watcher) int { return cmp.Compare(a.id, b.id) })
	canceled := false
	for _, w := range watchers {
		err := s.recheck(w.keys())
		if err == nil {
			continue
		}
		h.mu.Lock()
		if !w.gone && !s.closed {
			if !canceled {
				s.dropProgressLocked()
			}
			canceled = true
			s.enqueue(control{response: s.cancelWithError(w, err)})
		}
		h.mu.Unlock()
	}
	h.mu.Lock()
}

// dropProgressLocked discards the pending responses to progress requests. They would precede a
// cancellation, and make the client resume after the events that its watcher has not received.
func (s *Stream) dropProgressLocked() {
	s.deferredProgress = nil
	s.control = slices.DeleteFunc(s.control, func(c control) bool { return c.progress })
}

// keys returns the watcher's range in the form of a Spec.
func (w *watcher) keys() (key, end []byte) {
	if w.interval.unbounded {
		return []byte(w.interval.start), []byte{0}
	}
	return []byte(w.interval.start), []byte(w.interval.end)
}
