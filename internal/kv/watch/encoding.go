package watch

import (
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// Numbers of the protobuf fields that are encoded by hand.
const (
	keyField, createField, modField, versionField, valueField, leaseField = 1, 2, 3, 4, 5, 6

	typeField, kvField, prevKVField = 1, 2, 3 // of mvccpb.Event
	eventsField                     = 11      // of WatchResponse
)

// minSharedBytes is the size from which an encoding refers to a value instead of copying it.
const minSharedBytes = 256

// encoding holds protobuf fields that contain one key-value pair. It is immutable.
type encoding struct {
	// The encoded form is own[:split], value, own[split:].
	own, value []byte
	split      int
}

// encodePair encodes kv as a field of mvccpb.Event, preceded by the type field if deleted is set.
// The result may refer to kv.Value.
func encodePair(field protowire.Number, kv *mvccpb.KeyValue, deleted bool) (e encoding) {
	numbers := [...]int64{kv.CreateRevision, kv.ModRevision, kv.Version}
	size := wire.BytesSize(kv.Key) + wire.BytesSize(kv.Value) +
		wire.NumberSize(uint64(kv.Lease))
	for _, n := range numbers {
		size += wire.NumberSize(uint64(n))
	}
	if len(kv.Value) >= minSharedBytes {
		e.value = kv.Value
	}
	b := make([]byte, 0, 3+protowire.SizeBytes(size)-len(e.value))
	if deleted {
		b = wire.AppendNumber(b, typeField, uint64(mvccpb.Event_DELETE))
	}
	b = appendLength(b, field, size)
	b = wire.AppendBytes(b, keyField, kv.Key)
	for i, number := range [...]protowire.Number{createField, modField, versionField} {
		b = wire.AppendNumber(b, number, uint64(numbers[i]))
	}
	if len(kv.Value) > 0 {
		b = append(appendLength(b, valueField, len(kv.Value)), kv.Value[len(e.value):]...)
	}
	e.split = len(b)
	e.own = wire.AppendNumber(b, leaseField, uint64(kv.Lease))
	return e
}

func (e *encoding) size() int { return len(e.own) + len(e.value) }

func (e *encoding) appendTo(b []byte) []byte {
	if e.value == nil {
		return append(b, e.own...)
	}
	return append(append(append(b, e.own[:e.split]...), e.value...), e.own[e.split:]...)
}

// appendLength appends the tag and the length of a field. The caller appends the content.
func appendLength(b []byte, field protowire.Number, size int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.BytesType), uint64(size))
}
