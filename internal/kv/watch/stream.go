package watch

import (
	"cmp"
	"maps"
	"slices"

	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// maxControl is the number of queued control responses and progress notifications at which Full
// becomes true.
const maxControl = 1024

// closeBatch is the number of watchers that Close removes before it briefly releases the lock.
const closeBatch = 1024

// Stream holds the watchers of one client. Only one goroutine may call Next and NotifyAdvance. The
// other methods are safe for concurrent use.
type Stream struct {
	// OnlyEncodes promises that the responses are sent in encoded form, and never decoded. A large
	// revision then needs less memory. It must be set before the first call of Next.
	OnlyEncodes bool
	// Slots, if not nil, limits the watchers. Set it before the first Create.
	Slots budget.Slots
	// Connection, if not nil, is a comparable value that identifies the client's connection to
	// Hub.RevisionRead. Set it before the first Create.
	Connection any

	hub *Hub
	// permit, if not nil, returns an error for a watcher that must not be created. It is called
	// without locks.
	permit func(Spec) error
	// recheck, if not nil, returns the check of the existing watchers; see
	// Hub.PermissionsChanged. It is called without locks.
	recheck func() RangeCheck
	user    func() string // set with recheck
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
	queue            queue      // for the current watchers
	behind           []*watcher // the others, in the order of their turns
	closed           bool
	// unchecked is set when permissions have changed since the watchers were last checked.
	unchecked bool
	// span contains the ranges of all watchers. It does not shrink when one is removed.
	span interval

	// Owned by the goroutine that calls Next.
	ready []*Response // responses to return next
	slot  slot
	// catchUpAfter is the number of the delivery after which a watcher that is behind has its turn.
	catchUpAfter uint64
	// replaying is true if the last such turn left events for another one.
	replaying bool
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
	s.queue.removeUpTo(s.queue.added, 0)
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
		h.history.clear()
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

func (s *Stream) wake() { wait.Signal(s.wakeC) }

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
	s.extendSpanLocked(w)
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
		w.fallBehind(w.next, h.revision)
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
	key := cmp.Or(string(spec.Key), "\x00")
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
