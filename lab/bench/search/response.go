package search

import (
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"regexp"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// response is an encoded message. Decoding it would take longer than many requests do, and would
// move every ratio toward 1.
type response struct {
	message protoreflect.MessageDescriptor
	data    []byte
}

// fields yields the known fields with their encoded values, up to the first malformed one.
func (r response) fields() iter.Seq2[protoreflect.FieldDescriptor, []byte] {
	return func(yield func(protoreflect.FieldDescriptor, []byte) bool) {
		for data := r.data; ; {
			number, kind, size := protowire.ConsumeField(data)
			if size < 0 {
				return
			}
			value := data[protowire.SizeTag(number):size]
			if data = data[size:]; kind == protowire.BytesType {
				value, _ = protowire.ConsumeBytes(value)
			}
			if f := r.message.Fields().ByNumber(number); f != nil && !yield(f, value) {
				return
			}
		}
	}
}

// digest holds a checksum of all values of each field. It does not depend on their order, or on
// how a stream divides them into messages.
type digest map[protoreflect.FieldDescriptor]uint64

func (d digest) add(r response) {
	for f, value := range r.fields() {
		if f.Message() != nil {
			d.add(response{f.Message(), value})
		} else {
			d[f] += 1 + uint64(crc32.ChecksumIEEE(value))
		}
	}
}

// incomparable matches the fields that depend on the member, its storage, the time or batching.
var incomparable = regexp.MustCompile(`\.(ResponseHeader|Member|DowngradeInfo|` +
	`(Status|Hash|Snapshot|Authenticate)Response)\.|\.(memberID|hash|watch_id|fragment)$|` +
	`LeaseTimeToLiveResponse.TTL|LockResponse.create_revision`)

var errDifferent = errors.New("the responses of the two systems differ")

func (d digest) compare(other digest) error {
	for _, side := range []digest{d, other} {
		for f := range side {
			if d[f] != other[f] && !incomparable.MatchString(string(f.FullName())) {
				return fmt.Errorf("%w in %s", errDifferent, f.FullName())
			}
		}
	}
	return nil
}

// rawCodec is an encoding.CodecV2 for messages that are already encoded.
type rawCodec struct{}

func (rawCodec) Name() string { return "proto" }

func (rawCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(v.([]byte))}, nil
}

func (rawCodec) Unmarshal(data mem.BufferSlice, v any) error {
	*v.(*[]byte) = data.Materialize()
	return nil
}
