package watch

import (
	"sync/atomic"
	"time"
)

const (
	// minSlotBytes is the size above which a response keeps its stream's slot. Only a large
	// revision makes a response that large.
	minSlotBytes = 2 * DefaultResponseBytes
	// largeRevisionBytes is the size from which streams take turns to read a revision. It exceeds
	// a single write of the default size with its previous value.
	largeRevisionBytes = 4 << 20
	// slotTimeout is how long a response keeps the slot if the client does not read.
	slotTimeout = 100 * time.Millisecond
)

// slot is a stream's place among the Options.HistoryReads that may hold memory which no budget has
// counted yet. The transport counts a response only after it has been read and encoded, so hundreds
// of streams could otherwise copy the same large value at once.
//
// A large response keeps the slot until the next call of Stream.Next. If the client does not read,
// that call does not come, but the transport has counted the response long before slotTimeout.
//
// Except for free, the methods belong to the goroutine that calls Next.
type slot struct {
	held  atomic.Bool
	large atomic.Bool // the slot includes Hub.large
	timer *time.Timer // nil unless a response keeps the slot
}

func (s *slot) acquire(h *Hub) {
	if !s.held.Load() {
		h.reading <- struct{}{}
		s.held.Store(true)
	}
}

// acquireLarge waits until no other stream holds a large revision. The slot must be held already:
// the opposite order could deadlock.
func (s *slot) acquireLarge(h *Hub) {
	if !s.large.Load() {
		h.large <- struct{}{}
		s.large.Store(true)
	}
}

// keep holds the slot until release is called, or for slotTimeout.
func (s *slot) keep(h *Hub) {
	s.stopTimer()
	s.acquire(h)
	s.timer = time.AfterFunc(slotTimeout, func() { s.free(h) })
}

func (s *slot) release(h *Hub) {
	s.stopTimer()
	s.free(h)
}

func (s *slot) stopTimer() {
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
}

// free is safe for concurrent use.
func (s *slot) free(h *Hub) {
	if s.large.Load() && s.large.Swap(false) {
		<-h.large
	}
	if s.held.Load() && s.held.Swap(false) {
		<-h.reading
	}
}
