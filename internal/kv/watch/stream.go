package watch

import (
	"errors"
	"maps"
	"slices"

	"github.com/kvorum/kvorum/internal/util/budget"
)

// maxControl is the number of queued control responses and progress notifications at which Full
// becomes true.
const maxControl = 1024

// closeBatch is the number of watchers that Close removes before it briefly releases the lock.
const closeBatch = 1024

// Stream holds the watchers of one client. Only one goroutine may call Next and NotifyAdvance. The
// other methods are safe for concurrent use.
type Stream struct {
	// Slots, if not nil, limits the watchers. Set it before the first Create.
	Slots budget.Slots

	hub *Hub
	// permit, if not nil, returns an error for a watcher that must not be created. It is called
	// without locks.
	permit func(Spec) error
	// recheck, if not nil, returns an error for an existing watcher that must be canceled; see
	// Hub.PermissionsChanged. It is called without locks.
	recheck func(key, end []byte) error
	// wakeC is signaled when Next may have a response, and notFull when Full may have become false.
	wakeC, notFull chan struct{}

	// Guarded by the hub's mutex.
	watchers map[int64]*watcher
	nextID   int64
	control  []control
	// deferredProgress holds requested progress notifications that must wait until all events up to
	// their revision have been delivered. Only the first and the most recent are kept.
	deferredProgress []*Response
	// sentRevision is the highest revision reported to the client. A progress notification applies
	// to all watchers of the stream, so it must not report a lower one.
	sentRevision int64
	// progressRevision is the revision that Progress or NotifyAdvance last reported.
	progressRevision int64
	behind           []*watcher
	closed           bool
	// unchecked is set when permissions have changed since the watchers were last checked.
	unchecked bool

	// Owned by the goroutine that calls Next.
	ready       []*Response // responses to return next
	taken       []*watcher  // watchers served in the current round
	ends        []int64     // for each taken watcher, the first revision not yet delivered
	chunk       chunk
	slot        slot
	readHistory bool // the last round read history from the store
}

// control is a response to a client's request. Such responses are sent in request order, except for
// deferred progress notifications.
type control struct {
	response *Response
	// progress is true if the response must wait until all events up to its revision have been
	// delivered.
	progress bool
	// announces is the watcher whose creation the response confirms.
	announces *watcher
}

// chunk is a cached section of history that several watchers of a stream can read in turn.
type chunk struct {
	from, next int64 // covers the revisions in [from, next)
	events     []*event
}

// NewStream returns a stream without watchers. The caller must close it.
func (h *Hub) NewStream() *Stream {
	s := &Stream{
		hub: h, wakeC: make(chan struct{}, 1), notFull: make(chan struct{}, 1),
		watchers: make(map[int64]*watcher),
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.streams = append(h.streams, s)
	return s
}

// NewGuardedStream returns a stream that calls permit before it creates a watcher.
func (h *Hub) NewGuardedStream(permit func(Spec) error) *Stream {
	s := h.NewStream()
	s.permit = permit
	return s
}

// Close removes all watchers and detaches the stream from the hub.
func (s *Stream) Close() {
	h := s.hub
	s.slot.free(h)
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.closed {
		return
	}
	s.closed = true
	s.control, s.deferredProgress, s.behind = nil, nil, nil
	for i, id := range slices.Sorted(maps.Keys(s.watchers)) { // sorted for determinism
		if w := s.watchers[id]; w != nil {
			s.removeLocked(w)
		}
		if i%closeBatch == closeBatch-1 { // let the apply goroutine make progress
			h.mu.Unlock()
			h.mu.Lock()
		}
	}
	delete(h.awaitingAdvance, s)
	h.streams = slices.DeleteFunc(h.streams, func(o *Stream) bool { return o == s })
	if len(h.streams) == 0 {
		h.ring.reset(h.revision + 1) // events are no longer recorded
	}
}

// Wake returns a channel that is signaled when Next may have a response.
func (s *Stream) Wake() <-chan struct{} { return s.wakeC }

// Full reports whether so many responses are queued that the caller should stop reading requests.
// NotFull signals when that may have changed.
func (s *Stream) Full() bool {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	return len(s.control) >= maxControl
}

// NotFull returns a channel that is signaled when Full may have become false.
func (s *Stream) NotFull() <-chan struct{} { return s.notFull }

func (s *Stream) wake() { signal(s.wakeC) }

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (s *Stream) enqueue(c control) {
	s.control = append(s.control, c)
	s.wake()
}

// Spec describes a watcher to create.
type Spec struct {
	// ID is the requested watch ID. If it is 0, the stream assigns the next free ID, starting at 0.
	ID int64
	// Key and End give the range as in a RangeRequest: an empty End selects one key, and "\x00"
	// selects all keys from Key onward. An empty Key means the smallest key, "\x00".
	Key, End []byte
	// Start is the first revision to deliver, or 0 for the next revision. It may be in the past or
	// in the future.
	Start int64
	// NoPut and NoDelete filter out put events and delete events.
	NoPut, NoDelete bool
	// PrevKV adds the previous key-value pair to each event.
	PrevKV bool
	// Fragment allows large responses to be split.
	Fragment bool
	// Notify requests progress notifications; see NotifyProgress and NotifyAdvance.
	Notify bool
	// Attribution adds the source of each change to its event; see keyspb.AttributionOf.
	Attribution bool
}

// Create creates a watcher. Next returns the confirmation or the error.
func (s *Stream) Create(spec Spec) {
	permissionChanges := s.hub.permissionChanges.Load()
	if s.permit != nil {
		if err := s.permit(spec); err != nil {
			s.Reject(err)
			return
		}
	}
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.closed {
		return
	}
	w, err := s.newWatcher(spec)
	if err != nil {
		s.enqueue(control{
			response: &Response{
				WatchID: InvalidID, Created: true, Canceled: true, Reason: err,
				Revision: h.revision,
			},
		})
		return
	}
	s.watchers[w.id] = w
	h.index(w)
	if s.recheck != nil && permissionChanges != h.permissionChanges.Load() {
		s.unchecked = true // permit may have used the old permissions
	}
	s.enqueue(control{
		response: &Response{WatchID: w.id, Created: true, Revision: h.revision}, announces: w,
	})
	if w.next <= h.revision {
		w.unverifiedStart = true
		w.changed(w.next)
	}
}

// Reject responds to a create request with an error.
func (s *Stream) Reject(reason error) {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	if !s.closed {
		s.enqueue(control{
			response: &Response{
				WatchID: InvalidID, Created: true, Canceled: true, Reason: reason,
				Revision: s.hub.revision,
			},
		})
	}
}

// newWatcher validates spec and builds the watcher (invariant R18). The caller holds the hub's
// mutex.
func (s *Stream) newWatcher(spec Spec) (*watcher, error) {
	w := &watcher{
		stream: s, id: spec.ID, start: spec.Start, noPut: spec.NoPut, noDelete: spec.NoDelete,
		prevAfter: noPrev, fragment: spec.Fragment, notify: spec.Notify,
		attributed: spec.Attribution,
	}
	if spec.PrevKV {
		w.prevAfter = s.hub.source.CompactRevision()
	}
	key := string(spec.Key)
	if key == "" {
		key = "\x00"
	}
	switch end := string(spec.End); {
	case spec.Start < 0:
		return nil, ErrCompacted
	case end == "":
		w.singleKey, w.interval.start = true, key
	case end == "\x00":
		w.interval = interval{start: key, unbounded: true}
	case end <= key:
		return nil, ErrEmptyRange
	default:
		w.interval = interval{start: key, end: end}
	}
	if len(s.watchers) >= s.hub.opts.StreamWatchers {
		return nil, ErrTooMany
	}
	if w.id == 0 {
		for s.watchers[s.nextID] != nil {
			s.nextID++
		}
		w.id = s.nextID
		s.nextID++
	} else if s.watchers[w.id] != nil {
		return nil, ErrDuplicateID
	}
	if s.Slots != nil && !s.Slots.Acquire() {
		return nil, ErrMemberFull
	}
	if w.next = spec.Start; w.next == 0 {
		w.next = s.hub.revision + 1
	}
	return w, nil
}

// Cancel cancels a watcher. Next returns the confirmation. An unknown ID is ignored.
func (s *Stream) Cancel(id int64) {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	if w := s.watchers[id]; w != nil && !s.closed {
		s.removeLocked(w)
		s.enqueue(control{response: &Response{
			WatchID: id, Canceled: true, Revision: s.hub.revision,
		}})
	}
}

func (s *Stream) removeLocked(w *watcher) {
	w.gone = true
	delete(s.watchers, w.id)
	s.hub.forget(w)
}

// roundWatchers is the maximum number of watchers that one call of Stream.round serves from the
// same events.
const roundWatchers = 64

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

// round prepares the next control response or, if there is none, collects events for watchers that
// are behind. It returns false if there was nothing to do. s.ready must be empty.
func (s *Stream) round() bool {
	h := s.hub
	h.mu.Lock()
	for s.unchecked {
		s.recheckLocked()
	}
	if c, ok := s.nextControl(); ok {
		if c.announces != nil {
			c.announces.announced = true
		}
		h.mu.Unlock()
		s.ready = append(s.ready, c.response)
		return true
	}
	newest := h.revision
	// Stop at the revision of a deferred progress notification, so that it can be sent. Skip this
	// limit after a history read, so that other watchers can advance too.
	if len(s.deferredProgress) > 0 && !s.readHistory {
		newest = s.deferredProgress[0].Revision
	}
	s.takeBehind(newest)
	if len(s.taken) == 0 {
		h.mu.Unlock()
		return false
	}
	// The watchers in s.taken have left s.behind but keep their behind flag, so the hub does not
	// touch them. They can therefore be served without the lock, which would block the apply
	// goroutine.
	since, past := s.taken[0].since, s.taken[0].unverifiedStart
	var events []*event
	inMemory := since >= h.ring.first
	s.readHistory, s.sentRevision = !inMemory, max(s.sentRevision, newest)
	if inMemory {
		events = h.ring.from(since)
	} else {
		h.misses++
	}
	h.mu.Unlock()
	if !inMemory {
		s.slot.acquire(h)
	}
	next := newest + 1
	var err error
	switch {
	case past && since < h.source.CompactRevision():
		// A compacted start revision is an error even if its events are still in the ring.
		err = ErrCompacted
	case !inMemory:
		events, next, err = s.history(since, newest)
	}
	s.ends, s.ready = s.ends[:0], slices.Grow(s.ready, len(s.taken))
	responses := make([]Response, len(s.taken))
	// Limit the memory held for a client that does not read.
	for size := 0; len(s.ends) < len(s.taken) && size < h.opts.ResponseBytes; {
		r, end := s.collect(&responses[len(s.ends)], s.taken[len(s.ends)], events, next)
		s.ready, s.ends = append(s.ready, r), append(s.ends, end)
		if r != nil {
			size += r.size
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if later := s.taken[len(s.ends):]; len(later) > 0 {
		s.behind = append(slices.Clone(later), s.behind...)
		clear(later)
		s.taken = s.taken[:len(s.ends)]
	}
	defer s.dropChunk()
	for i, w := range s.taken {
		s.ready[i] = s.finishRound(w, s.ready[i], s.ends[i], err)
		if s.ready[i] == nil && !w.gone {
			s.ready[i] = w.noteEmptyRound(!inMemory)
		}
	}
	s.ready = slices.DeleteFunc(s.ready, func(r *Response) bool { return r == nil })
	clear(s.taken)
	s.taken = s.taken[:0]
	return true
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
		signal(s.notFull)
		if !c.progress {
			break
		}
		s.deferredProgress = append(s.deferredProgress[:min(len(s.deferredProgress), 1)],
			c.response)
	}
	s.sentRevision = max(s.sentRevision, c.response.Revision)
	return c, true
}

// finishRound updates a watcher after a round and returns the response to send, which may be nil.
// The caller holds the hub's mutex.
func (s *Stream) finishRound(w *watcher, r *Response, next int64, err error) *Response {
	switch {
	case w.gone:
		return nil
	case err != nil:
		return s.cancelWithError(w, err)
	case r != nil && r.Reason != nil:
		return s.cancelWithError(w, r.Reason)
	}
	w.next, w.behind, w.unverifiedStart = max(w.next, next), false, false
	if next <= s.hub.revision {
		w.changed(w.next)
	}
	if r != nil {
		w.sentEvents, w.emptyRounds = true, 0
	}
	return r
}

// emptyRoundsPerNotification sets how often a watcher that is catching up receives a progress
// notification, if it requested them: after this many consecutive reads of the history without a
// matching event. Each read covers Options.ResponseBytes of history.
const emptyRoundsPerNotification = 16

// noteEmptyRound records that a round had no events for w. During a long history scan, it returns a
// progress notification periodically and at the end, so that a client that is disconnected does not
// have to start over. The caller holds the hub's mutex.
func (w *watcher) noteEmptyRound(history bool) *Response {
	switch {
	case w.behind && history:
		if w.emptyRounds++; w.emptyRounds%emptyRoundsPerNotification != 0 {
			return nil
		}
	case w.behind, w.emptyRounds < emptyRoundsPerNotification:
		return nil
	}
	if !w.behind {
		w.emptyRounds = 0
	}
	if !w.notify {
		return nil
	}
	return &Response{WatchID: w.id, Revision: w.next - 1}
}

// dropChunk releases the cached history if no watcher needs it. It does not search a long queue of
// watchers, because the caller holds the hub's mutex.
func (s *Stream) dropChunk() {
	needs := func(w *watcher) bool { return w.since < s.chunk.next }
	if len(s.behind) <= roundWatchers && !slices.ContainsFunc(s.behind, needs) {
		s.chunk = chunk{}
	}
}

// hasUndelivered reports whether a watcher whose creation has been confirmed to the client may have
// undelivered events at or before the revision.
func (s *Stream) hasUndelivered(revision int64) bool {
	return slices.ContainsFunc(s.behind, func(w *watcher) bool {
		return w.announced && !w.gone && w.since <= revision
	})
}

// takeBehind moves watchers from s.behind to s.taken: the first one that may have events at or
// before upTo, and those directly after it that continue from the same revision.
func (s *Stream) takeBehind(upTo int64) {
	kept := s.behind[:0]
	for i, w := range s.behind {
		switch {
		case w.gone:
			continue
		case !w.announced || w.since > upTo:
			kept = append(kept, w)
			continue
		case len(s.taken) == 0, len(s.taken) < roundWatchers && w.since == s.taken[0].since &&
			w.unverifiedStart == s.taken[0].unverifiedStart:
			s.taken = append(s.taken, w)
			continue
		}
		if len(kept) == 0 { // common case: reslice instead of copying the rest
			clear(s.behind[:i])
			s.behind = s.behind[i:]
			return
		}
		kept = append(kept, s.behind[i:]...)
		break
	}
	clear(s.behind[len(kept):])
	s.behind = kept
}

// history reads events from the store, starting at revision from, and returns them with the
// revision at which to continue. It caches them for the next watcher.
func (s *Stream) history(from, newest int64) ([]*event, int64, error) {
	if c := &s.chunk; from < c.from || from >= c.next || from < s.hub.source.CompactRevision() ||
		c.consumedBytes(from) > maxConsumedFactor*s.hub.opts.ResponseBytes {
		events, next, err := s.hub.source.History(from, newest, s.hub.opts.ResponseBytes)
		if err != nil {
			return nil, 0, err
		}
		shared := make([]event, len(events))
		s.chunk = chunk{from: from, next: next}
		for i := range events {
			shared[i].Event = events[i]
			s.chunk.events = append(s.chunk.events, &shared[i])
		}
	}
	return s.chunk.since(from), s.chunk.next, nil
}

// A chunk may hold maxConsumedFactor times Options.ResponseBytes of previous values for events that
// the next watcher has already received. The limit is needed because delete events are small: a
// chunk can have thousands, each with a large previous value.
const maxConsumedFactor = 4

// since returns the events from revision rev onward.
func (c *chunk) since(rev int64) []*event {
	kept := ring{events: c.events}
	return kept.from(rev)
}

// consumedBytes returns the size of the previous values cached for the events before revision rev.
func (c *chunk) consumedBytes(rev int64) (size int) {
	for _, e := range c.events[:len(c.events)-len(c.since(rev))] {
		size += e.prev.size()
	}
	return size
}

// collect fills r with the events that match w. It returns r, or nil if none match, and the first
// revision that r does not cover. events must include all of w's undelivered events before revision
// next. If the events cannot be delivered, only r.Reason is set.
func (s *Stream) collect(r *Response, w *watcher, events []*event, next int64) (*Response, int64) {
	*r = Response{WatchID: w.id, prevAfter: w.prevAfter, hub: s.hub, splittable: w.fragment}
	r.events, r.attributed = r.first[:0], w.attributed
	size := 0
	for _, e := range events {
		if e.Revision.Main >= next {
			break
		}
		if n := len(r.events); n > 0 && size >= s.hub.opts.ResponseBytes &&
			r.events[n-1].Revision.Main != e.Revision.Main {
			next = e.Revision.Main
			break
		}
		if w.wants(e) {
			// Only events from the store need this, and no other stream shares those.
			if err := e.Expand(); err != nil {
				*r = Response{Reason: err}
				return r, next
			}
			r.events = append(r.events, e)
			size += e.PairBytes()
			if e.Revision.Main > w.prevAfter {
				prev, err := e.previous(s.hub)
				if err != nil {
					*r = Response{Reason: err}
					return r, next
				}
				size += prev.size()
			}
			if size-s.hub.opts.ResponseBytes > s.hub.opts.RevisionBytes {
				*r = Response{Reason: ErrRevisionTooLarge}
				return r, next
			}
		}
	}
	if len(r.events) == 0 {
		return nil, next
	}
	r.Revision, r.size = next-1, size
	s.hub.delivered.Add(uint64(len(r.events)))
	return r, next
}

// cancelWithError cancels a watcher whose events cannot be delivered (invariant R17). The caller
// holds the
// hub's mutex.
func (s *Stream) cancelWithError(w *watcher, err error) *Response {
	s.removeLocked(w)
	if errors.Is(err, ErrCompacted) {
		return &Response{
			WatchID: w.id, Canceled: true, CompactRevision: s.hub.source.CompactRevision(),
		}
	}
	return &Response{WatchID: w.id, Canceled: true, Reason: err, Revision: s.hub.revision}
}

// split splits a response into fragments of about maxBytes. It never splits an event.
func (r *Response) split(maxBytes int) []*Response {
	r.splittable = false
	if r.wireBytes() < maxBytes {
		return []*Response{r}
	}
	var out []*Response
	for rest := r.events; len(rest) > 0; {
		fragment := *r
		fragment.events = nil
		for size := 0; len(rest) > 0; rest = rest[1:] {
			size += rest[0].wireBytes(r.prevAfter, r.hub)
			if len(fragment.events) > 0 && size >= maxBytes {
				break
			}
			fragment.events = append(fragment.events, rest[0])
		}
		fragment.Fragment = len(rest) > 0
		out = append(out, &fragment)
	}
	return out
}
