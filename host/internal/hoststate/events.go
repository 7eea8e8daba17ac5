package hoststate

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/host/internal/session"
)

// MaxEventBytes is documented as host.MaxEventBytes. It must be the same on all members.
const MaxEventBytes = 16 << 20

// eventPrefix precedes the sequence number of an event in the key of its record.
const eventPrefix = 'e'

// LastEventKey is the key of the record that DecodeLastEvent reads.
var LastEventKey = []byte("l")

func eventKey(sequence uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{eventPrefix}, sequence)
}

// DecodeLastEvent returns the sequence number in the record LastEventKey, or 0 if it is missing.
func DecodeLastEvent(value []byte) uint64 {
	if len(value) < 8 {
		return 0
	}
	return binary.BigEndian.Uint64(value)
}

// eventHistory holds the latest events. It is replicated, so that a subscriber can resume on any
// member, also on one that has just restarted or installed a snapshot.
type eventHistory struct {
	// mu guards the following fields against other goroutines. The apply goroutine locks it only
	// to write.
	mu sync.Mutex
	// records has the values of the records by sequence number: a zero byte, because an Engine may
	// not tell an empty value from a deleted one, and the event. The numbers have no gaps.
	records map[uint64][]byte
	bytes   int
	last    uint64 // the latest sequence number
	origin  uint64 // the number before the first event ever published; see restart

	// visible is the value of last as of the state that readers see.
	visible atomic.Uint64
}

// discarded returns the sequence number before the oldest event that is kept.
func (h *eventHistory) discarded() uint64 { return h.last - uint64(len(h.records)) }

func (h *eventHistory) encodeLast() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, h.last), h.origin)
}

// add appends the record of an event, and discards the oldest ones beyond the limit.
func (h *eventHistory) add(record []byte, changed session.Recorder) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.last++
	h.records[h.last] = record
	h.bytes += recordOverheadBytes + len(record)
	if changed != nil {
		changed.Set(eventKey(h.last), record)
		changed.Set(LastEventKey, h.encodeLast())
	}
	h.trim(MaxEventBytes, changed)
}

func (h *eventHistory) trim(limit int, changed session.Recorder) {
	for h.bytes > limit {
		oldest := h.discarded() + 1
		h.bytes -= recordOverheadBytes + len(h.records[oldest])
		delete(h.records, oldest)
		if changed != nil {
			changed.Remove(eventKey(oldest))
		}
	}
}

// restart discards all events and continues the numbers from at. A restored group lacks events that
// subscribers may have received, so it must not accept or reuse the numbers of its predecessor.
func (h *eventHistory) restart(at uint64, changed session.Recorder) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.trim(0, changed)
	at = max(at, h.last+1)
	if h.last == h.origin { // a subscriber that starts at 0 still misses nothing
		h.origin = at
	}
	h.last = at
	if changed != nil {
		changed.Set(LastEventKey, h.encodeLast())
	}
}

func (h *eventHistory) each(f func(key, value []byte) error) error {
	if h.last == 0 {
		return nil
	}
	for n := h.discarded() + 1; n <= h.last; n++ {
		if err := f(eventKey(n), h.records[n]); err != nil {
			return err
		}
	}
	return f(LastEventKey, h.encodeLast())
}

func (h *eventHistory) load(key, value []byte) error {
	switch {
	case bytes.Equal(key, LastEventKey) && len(value) == 16:
		h.last, h.origin = DecodeLastEvent(value), binary.BigEndian.Uint64(value[8:])
	case key[0] == eventPrefix && len(key) == 9 && len(value) > 0:
		h.records[binary.BigEndian.Uint64(key[1:])] = bytes.Clone(value)
	default:
		return fmt.Errorf("event record %x is malformed", key)
	}
	return nil
}

// finishLoad must be called after the last load.
func (h *eventHistory) finishLoad() error {
	for n, record := range h.records {
		if n > h.last || h.last-n >= uint64(len(h.records)) || n == 0 {
			return errors.New("the event records have a gap")
		}
		h.bytes += recordOverheadBytes + len(record)
	}
	return nil
}

// replace takes over the events of a history that has been loaded.
func (h *eventHistory) replace(from *eventHistory) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.records, h.bytes, h.last, h.origin = from.records, from.bytes, from.last, from.origin
	h.visible.Store(h.last)
}

// ExposeEvents passes the events so far to subscribers, once readers see their commands.
func (s *State) ExposeEvents() { s.events.visible.Store(s.events.last) }

// LastEvent returns the sequence number of the latest event whose command readers see.
func (s *State) LastEvent() uint64 { return s.events.visible.Load() }

// EventAfter returns a copy of the event that follows a sequence number, and its own number. That
// number is 0 if there is no such event yet.
func (s *State) EventAfter(after uint64) (sequence uint64, event []byte, err error) {
	h := &s.events
	h.mu.Lock()
	defer h.mu.Unlock()
	if after == 0 {
		after = h.origin
	}
	switch {
	case after < h.discarded() || after > h.last:
		return 0, nil, fmt.Errorf("%w: the group can resume after events %d to %d, but not "+
			"after %d: read the state again, and subscribe after its last event", ErrEventsLost,
			h.discarded(), h.last, after)
	case after >= h.visible.Load():
		return 0, nil, nil
	}
	return after + 1, bytes.Clone(h.records[after+1][1:]), nil
}
