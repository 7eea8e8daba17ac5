package watch

import (
	"errors"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// event is a change together with its encoding, which all watchers share.
type event struct {
	mvcc.Event
	once     sync.Once
	encoded  []byte // encoded as a field of a WatchResponse
	body     int    // offset of the Event message in encoded
	prevOnce sync.Once
	prev     []byte
	prevErr  error // error from reading prev

	// inRing is true while the event is in the ring, and extraBytes is the size charged there for
	// its encodings. Both are guarded by the hub's mutex.
	inRing     bool
	extraBytes int
}

// Numbers of the protobuf fields that are encoded by hand: mvccpb.Event.prev_kv and
// WatchResponse.events.
const (
	prevKVField = 3
	eventsField = 11
)

func (e *event) created() bool { return !e.Deleted && e.KV.CreateRevision == e.KV.ModRevision }

// message returns the event as an etcd protobuf message.
func (e *event) message() *mvccpb.Event {
	m := &mvccpb.Event{Kv: e.KV}
	if e.Deleted {
		m.Type = mvccpb.Event_DELETE
	}
	return m
}

// fields returns the encoded event and, if its revision is greater than prevAfter, the encoded
// prev_kv field. The caller must not hold the hub's mutex.
func (e *event) fields(prevAfter int64, h *Hub) (event, prev []byte) {
	e.once.Do(func() {
		e.encoded, e.body = encodeField(eventsField, e.message())
		h.charge(e, len(e.encoded))
	})
	if e.Revision.Main > prevAfter {
		prev, _ = e.previous(h) // collect has already handled any error
	}
	return e.encoded[e.body:], prev
}

// encodeAlone returns the encoding of the event for a response that has no other events. It is the
// same as e.append(nil, ...), but avoids the copy if possible. The caller must not modify the
// result.
func (e *event) encodeAlone(prevAfter int64, h *Hub) []byte {
	if _, prev := e.fields(prevAfter, h); len(prev) > 0 {
		return e.append(make([]byte, 0, e.wireBytes(prevAfter, h)), prevAfter, h)
	}
	return slices.Clip(e.encoded)
}

// append appends the event to an encoded WatchResponse.
func (e *event) append(b []byte, prevAfter int64, h *Hub) []byte {
	event, prev := e.fields(prevAfter, h)
	b = protowire.AppendTag(b, eventsField, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(len(event)+len(prev)))
	b = append(b, event...)
	return append(b, prev...)
}

// appendAttributed is like append, but includes the attribution. Few watchers request it, so its
// encoding is not shared.
func (e *event) appendAttributed(b []byte, prevAfter int64, h *Hub) []byte {
	event, prev := e.fields(prevAfter, h)
	source := keyspb.AppendAttribution(nil, attribution.Decode(e.Attribution))
	b = protowire.AppendTag(b, eventsField, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(len(event)+len(prev)+len(source)))
	return append(append(append(b, event...), prev...), source...)
}

// wireBytes returns the number of bytes that append adds.
func (e *event) wireBytes(prevAfter int64, h *Hub) int {
	event, prev := e.fields(prevAfter, h)
	return protowire.SizeTag(eventsField) + protowire.SizeBytes(len(event)+len(prev))
}

// previous returns the encoded prev_kv field. It is empty if the key did not exist before, or if
// the previous revision has been compacted.
func (e *event) previous(h *Hub) ([]byte, error) {
	e.prevOnce.Do(func() {
		if e.created() {
			return
		}
		kv, err := h.source.Previous(e.KV.Key, e.Revision.Main-1)
		if err != nil && !errors.Is(err, ErrCompacted) {
			e.prevErr = err
		}
		if err != nil || kv == nil {
			return
		}
		e.prev, _ = encodeField(prevKVField, kv)
		h.charge(e, len(e.prev))
	})
	return e.prev, e.prevErr
}

// encodeField encodes m as a field of another message, and returns the offset of m in the result.
func encodeField(field protowire.Number, m proto.Message) (encoded []byte, body int) {
	size := proto.Size(m)
	b := make([]byte, 0, protowire.SizeTag(field)+protowire.SizeBytes(size))
	b = protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(size))
	encoded, err := proto.MarshalOptions{}.MarshalAppend(b, m)
	if err != nil {
		panic(err) // cannot happen: keys and values are bytes fields
	}
	return encoded, len(b)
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
func (r *Response) EventCount() int { return len(r.events) }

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
	switch n := len(r.events); {
	case n == 0:
	case n == 1 && !r.attributed:
		m.ProtoReflect().SetUnknown(r.events[0].encodeAlone(r.prevAfter, r.hub))
	default:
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
		if r.attributed {
			b = e.appendAttributed(b, r.prevAfter, r.hub)
		} else {
			b = e.append(b, r.prevAfter, r.hub)
		}
	}
	return b
}

// Events returns the events. The caller must not modify them.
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
