package grpcserver

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvorum/kvorum/internal/util/protoreg"
)

// Two bytes on the wire can decode to a struct of more than a hundred bytes. The elements
// of a message are therefore counted before it is decoded.
const (
	// MaxElements limits the nested messages and list elements of one request. The largest valid
	// transaction has 65,536 operations of two messages each. The margin is for the JSON gateway,
	// which also counts commas.
	MaxElements = 3 << 16
	// ElementBytes is the approximate memory of one decoded element.
	ElementBytes = 160
	// maxDepth limits nesting, because the decoder uses stack for each level.
	maxDepth = 300
	// uncountedBytes is the size up to which a message is decoded without first counting its
	// elements.
	uncountedBytes = 256
	// packedBytesPerElement is how many bytes of packed numbers count as one element.
	packedBytesPerElement = 16
)

// expandingInput returns the request type of a method if it has lists or nested messages.
// It returns nil otherwise, and for a service without a registered descriptor.
func expandingInput(service, name string) protoreflect.MessageDescriptor {
	found, err := protoreg.Files.FindDescriptorByName(
		protoreflect.FullName(service + "." + name))
	method, ok := found.(protoreflect.MethodDescriptor)
	if err != nil || !ok {
		return nil
	}
	fields := method.Input().Fields()
	for i := range fields.Len() {
		if f := fields.Get(i); f.IsList() || f.Message() != nil {
			return method.Input()
		}
	}
	return nil
}

// decodedBytes estimates the memory that the elements of a request need. It returns false
// if there are too many or they are nested too deeply.
func (m *method) decodedBytes(payload []byte) (int, bool) {
	if m.input == nil || len(payload) <= uncountedBytes {
		return 0, true
	}
	n := countElements(m.input, payload, 0, 0)
	return n * ElementBytes, n <= MaxElements
}

// countElements adds the elements in b to n. It stops above MaxElements, and at malformed
// input, where the decoder stops too.
func countElements(message protoreflect.MessageDescriptor, b []byte, depth, n int) int {
	if depth > maxDepth {
		return MaxElements + 1
	}
	fields := message.Fields()
	for len(b) > 0 && n <= MaxElements {
		number, kind, tagSize := protowire.ConsumeTag(b)
		if tagSize < 0 {
			break
		}
		size := protowire.ConsumeFieldValue(number, kind, b[tagSize:])
		if size < 0 {
			break
		}
		value := b[tagSize : tagSize+size]
		b = b[tagSize+size:]
		switch field := fields.ByNumber(number); {
		case field == nil:
		case field.Message() != nil && kind == protowire.BytesType:
			inner, _ := protowire.ConsumeBytes(value)
			n = countElements(field.Message(), inner, depth+1, n+1)
		case field.IsList():
			n += 1 + len(value)/packedBytesPerElement
		}
	}
	return n
}
