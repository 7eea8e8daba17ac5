package watch

import (
	"errors"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// event is a change together with its encoding, which all watchers share.
type event struct {
	mvcc.Event
	once     sync.Once
	encoded  encoding // the type and kv fields of mvccpb.Event
	prevOnce sync.Once
	prev     encoding // the prev_kv field
	prevErr  error    // error from reading prev

	// fromStore is true if the history has read the event, and cached if it has also kept it.
	fromStore, cached bool
	// packed, if not 0, is the number of events for which this one stands; see collector.pack. It
	// then has only the last revision, and their fields of a WatchResponse in encoded.own.
	packed int32
	// inRing is true while the event is in the ring, and extraBytes is the size charged there for
	// its encodings. Both are guarded by the hub's mutex.
	inRing     bool
	extraBytes int
}

// eventsPerBlock is the number of events per allocation. A block, including the previous values of
// its events, stays in memory as long as any of its events is in the ring.
const eventsPerBlock = 16

func newEvents(changes []mvcc.Event, fromStore bool) []*event {
	events := make([]*event, len(changes))
	var block []event
	for i := range changes {
		if len(block) == 0 {
			block = make([]event, min(eventsPerBlock, len(changes)-i))
		}
		events[i], block = &block[0], block[1:]
		events[i].Event, events[i].fromStore = changes[i], fromStore
	}
	return events
}

func (e *event) created() bool { return !e.Deleted && e.KV.CreateRevision == e.KV.ModRevision }

// noEncoding is an empty encoding.
var noEncoding encoding

// fields returns the encoded event and, if its revision is greater than prevAfter, the encoded
// prev_kv field. The caller must not hold the hub's mutex.
func (e *event) fields(prevAfter int64, h *Hub) (event, prev *encoding) {
	e.once.Do(func() {
		e.encoded = encodePair(kvField, e.KV, e.Deleted)
		h.charge(e, len(e.encoded.own))
	})
	prev = &noEncoding
	if e.Revision.Main > prevAfter {
		prev, _ = e.previous(h) // the collector has already handled any error
	}
	return &e.encoded, prev
}

// append appends the event to an encoded WatchResponse.
func (e *event) append(b []byte, prevAfter int64, h *Hub) []byte {
	event, prev := e.fields(prevAfter, h)
	b = appendLength(b, eventsField, event.size()+prev.size())
	return prev.appendTo(event.appendTo(b))
}

// appendAttributed is like append, but includes the attribution. Few watchers request it, so its
// encoding is not shared.
func (e *event) appendAttributed(b []byte, prevAfter int64, h *Hub) []byte {
	event, prev := e.fields(prevAfter, h)
	source := keyspb.AppendAttribution(nil, attribution.Decode(e.Attribution))
	b = appendLength(b, eventsField, event.size()+prev.size()+len(source))
	return append(prev.appendTo(event.appendTo(b)), source...)
}

// wireBytes returns the number of bytes that append adds.
func (e *event) wireBytes(prevAfter int64, h *Hub) int {
	if e.packed != 0 {
		return e.encoded.size()
	}
	event, prev := e.fields(prevAfter, h)
	return protowire.SizeTag(eventsField) + protowire.SizeBytes(event.size()+prev.size())
}

// previous returns the encoded prev_kv field. It is empty if the key did not exist before, or if
// the previous revision has been compacted.
func (e *event) previous(h *Hub) (*encoding, error) {
	e.prevOnce.Do(func() {
		if e.created() {
			return
		}
		if e.Previous != nil && e.Revision.Main > h.source.CompactRevision() {
			e.prev = encodePair(prevKVField, e.Previous, false)
			h.charge(e, len(e.prev.own)) // SizeBytes includes the value
			return
		}
		kv, err := h.source.Previous(e.KV.Key, e.Revision.Main-1)
		if err != nil && !errors.Is(err, ErrCompacted) {
			e.prevErr = err
		}
		if err != nil || kv == nil {
			return
		}
		e.prev = encodePair(prevKVField, kv, false)
		h.charge(e, e.prev.size())
	})
	return &e.prev, e.prevErr
}

// Response is one message to a watch client.
type Response struct {
	// WatchID identifies the watcher. It is InvalidID if the response concerns the whole stream.
	WatchID  int64
	Created  bool
	Canceled bool
	// Reason is the cause of the cancellation. It is nil if the client requested the cancellation
	// or if CompactRevision is set.
	Reason error
	// CompactRevision is set if the watcher was canceled because the revisions that it needs have
	// been compacted.
	CompactRevision int64
	// Revision is the revision up to which the watcher has received all events.
	Revision int64
	// Fragment is true if the response continues in the next message.
	Fragment bool

	events     []*event
	first      [1]*event // backing array for the common case of one event
	hub        *Hub
	splittable bool // may be split into fragments
	attributed bool // events include their attribution
	size       int  // approximate size of the events in bytes
	// prevAfter is the revision after which events include the previous value; see
	// watcher.prevAfter.
	prevAfter int64
}

// EventCount returns the number of events in the response.
func (r *Response) EventCount() (n int) {
	for _, e := range r.events {
		n += max(int(e.packed), 1)
	}
	return n
}

// EventBytes returns the approximate size of the events.
func (r *Response) EventBytes() int { return r.size }

// InvalidID is a watch ID that no watcher has.
const InvalidID = -1

// Message returns the response as an etcd protobuf message, without the header and the cancel
// reason. The events are included in their shared, already encoded form.
func (r *Response) Message() *pb.WatchResponse {
	m := &pb.WatchResponse{
		WatchId: r.WatchID, Created: r.Created, Canceled: r.Canceled,
		CompactRevision: r.CompactRevision, Fragment: r.Fragment,
	}
	// Unknown fields are sent verbatim, so the events need not be encoded again.
	if len(r.events) > 0 {
		m.ProtoReflect().SetUnknown(r.AppendEvents(make([]byte, 0, r.wireBytes())))
	}
	return m
}

// Plain reports whether the response contains only events, so that WatchID, Revision and
// AppendEvents describe it completely.
func (r *Response) Plain() bool {
	return len(r.events) > 0 && !r.Created && !r.Canceled && !r.Fragment
}

// AppendEvents appends the events to an encoded etcdserverpb.WatchResponse.
func (r *Response) AppendEvents(b []byte) []byte {
	for _, e := range r.events {
		switch {
		case e.packed != 0:
			b = e.encoded.appendTo(b)
		case r.attributed:
			b = e.appendAttributed(b, r.prevAfter, r.hub)
		default:
			b = e.append(b, r.prevAfter, r.hub)
		}
	}
	return b
}

// Events returns the events. The caller must not modify them, nor have set Stream.OnlyEncodes.
func (r *Response) Events() []mvcc.Event {
	out := make([]mvcc.Event, 0, len(r.events))
	for _, e := range r.events {
		out = append(out, e.Event)
	}
	return out
}

// wireBytes returns the encoded size of the events.
func (r *Response) wireBytes() int {
	size := 0
	for _, e := range r.events {
		size += e.wireBytes(r.prevAfter, r.hub)
	}
	return size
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
