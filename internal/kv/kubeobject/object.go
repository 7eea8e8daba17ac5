package kubeobject

import (
	"bytes"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// The prefixes of a stored object.
const (
	protobufPrefix   = "k8s\x00"
	cborPrefix       = "\xd9\xd9\xf7"
	compressedPrefix = "\x00k8s"
	encryptedPrefix  = "k8s:enc:"
)

// The protobuf fields that lead to the timestamp: runtime.Unknown.raw holds the object, whose
// metadata is an ObjectMeta.
const (
	rawField               = 2
	metadataField          = 1
	deletionTimestampField = 9
)

// IsCore reports whether a value may be an object of the core API group, such as a pod.
func IsCore(value []byte) bool {
	head := value[:min(len(value), 64)]
	return bytes.HasPrefix(head, []byte(protobufPrefix)) || isCompressed(head) ||
		IsEncrypted(head) || bytes.Contains(head, []byte(`"apiVersion":"v1"`))
}

// IsEncrypted reports whether a value is an encrypted object. Its content is not visible, and
// neither is whether it was compressed.
func IsEncrypted(value []byte) bool { return bytes.HasPrefix(value, []byte(encryptedPrefix)) }

// IsDeleting reports whether put, which is part of req, visibly writes an object with a deletion
// timestamp. It decompresses the value of req's CompressedPut, which can take milliseconds.
func IsDeleting(req proto.Message, put *pb.PutRequest) bool {
	if put != CompressedPut(req) {
		return HasDeletionTimestamp(put.Value)
	}
	decompressing <- struct{}{}
	defer func() { <-decompressing }()
	return HasDeletionTimestamp(decompress(put.Value))
}

// HasDeletionTimestamp reports whether an uncompressed object has metadata.deletionTimestamp.
func HasDeletionTimestamp(object []byte) bool {
	if envelope, ok := bytes.CutPrefix(object, []byte(protobufPrefix)); ok {
		metadata := fieldOf(fieldOf(envelope, rawField), metadataField)
		return len(fieldOf(metadata, deletionTimestampField)) > 0
	}
	// CBOR and JSON are searched instead of parsed. A false match is no worse than a forged one.
	if bytes.HasPrefix(object, []byte(cborPrefix)) {
		return bytes.Contains(object, []byte("deletionTimestamp"))
	}
	return bytes.Contains(object, []byte(`"deletionTimestamp":"`))
}

// fieldOf returns a length-delimited field of a protobuf message, or nil.
func fieldOf(message []byte, field protowire.Number) []byte {
	for len(message) > 0 {
		number, kind, n := protowire.ConsumeTag(message)
		// Kubernetes uses no groups, and skipping them would recurse on a client's input.
		if n < 0 || kind == protowire.StartGroupType {
			return nil
		}
		message = message[n:]
		if number == field && kind == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(message)
			return value
		}
		n = protowire.ConsumeFieldValue(number, kind, message)
		if n < 0 {
			return nil
		}
		message = message[n:]
	}
	return nil
}
