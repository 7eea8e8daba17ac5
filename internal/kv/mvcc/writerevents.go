package mvcc

import (
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
)

// Record makes the Writer record its changes for Events. expected estimates their number.
func (w *Writer) Record(expected int) {
	w.recordsEvents = true
	w.events = make([]Event, 0, expected)
}

// maxEventsWithPrevious limits the events of a batch that carry their previous pair, which doubles
// their memory. Watchers read the others from the store.
const maxEventsWithPrevious = 1 << 14

// RecordPrevious adds the previous pair to the recorded events if its value is cached. Once it has
// been replaced, only Pebble has the value.
func (w *Writer) RecordPrevious() { w.recordsPrevious = true }

// Events returns the changes made since Record was called, in order. The events are immutable and
// may be retained.
func (w *Writer) Events() []Event { return w.events }

// addEvent records that e has replaced old, which may be nil.
func (w *Writer) addEvent(e *index.Entry, value []byte, old *index.Entry) {
	event := Event{Revision: e.Revision(), Deleted: e.Dead(), Attribution: w.attributionText}
	previous := w.previousValue(old)
	if previous == nil {
		event.KV = e.KeyValue(value)
	} else {
		pairs := new([2]mvccpb.KeyValue) // one allocation, and one copy of the key
		event.KV = &pairs[0]
		event.Previous = &pairs[1]
		e.Fill(event.KV, value)
		old.FillMetadata(event.Previous)
		event.Previous.Key = event.KV.Key
		event.Previous.Value = *previous
	}
	w.events = append(w.events, event)
}

// previousValue returns the value of Event.Previous for a change that replaces old, or nil.
func (w *Writer) previousValue(old *index.Entry) *[]byte {
	if !w.recordsPrevious || old == nil || len(w.events) >= maxEventsWithPrevious {
		return nil
	}
	// A value that is too large to cache is left out even while it is in memory before its Commit.
	if old.ValueBytes() > index.MaxCachedBytes {
		return nil
	}
	if old.Main > w.base { // an event's previous pair is the one before its transaction
		return nil
	}
	return old.CachedValue()
}
