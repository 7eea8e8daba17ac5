package store

import (
	"bytes"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// Kubernetes deletes an object that has a finalizer or a grace period in steps. The API server
// first adds metadata.deletionTimestamp, and controllers then update the object until it can be
// removed. If a full quota rejected these writes, nothing could free its space.
//
// Any client can forge such a write, so they may raise the usage only to about twice the limit. The
// rules are part of level.QuotaDeletion, and must not change within it.
const (
	// maxDeletionGrowthBytes limits the growth of an object that is marked for deletion.
	maxDeletionGrowthBytes = 4 << 10
	// maxEncryptedGrowthBytes limits the growth of an encrypted object, whose mark is not visible.
	maxEncryptedGrowthBytes = 512
)

// The prefixes by which Kubernetes marks the encoding of a stored object. JSON has none.
const (
	encryptedPrefix = "k8s:enc:"
	protobufPrefix  = "k8s\x00"
	cborPrefix      = "\xd9\xd9\xf7"
)

// The protobuf fields that lead to the mark: runtime.Unknown.raw holds the object, whose metadata
// is an ObjectMeta.
const (
	rawField               = 2
	metadataField          = 1
	deletionTimestampField = 9
)

// preparesDeletion reports whether a put may be a step in the deletion of a Kubernetes object.
func preparesDeletion(value []byte, growth mvcc.Usage) bool {
	isUpdate := growth.Keys == 0
	growsSlightly := growth.Bytes > 0 && growth.Bytes <= maxDeletionGrowthBytes
	if !isUpdate || !growsSlightly {
		return false
	}
	if bytes.HasPrefix(value, []byte(encryptedPrefix)) {
		return growth.Bytes <= maxEncryptedGrowthBytes
	}
	if envelope, ok := bytes.CutPrefix(value, []byte(protobufPrefix)); ok {
		object := fieldOf(envelope, rawField)
		metadata := fieldOf(object, metadataField)
		return len(fieldOf(metadata, deletionTimestampField)) > 0
	}
	// CBOR and JSON are searched instead of parsed. A false match is no worse than a forged mark.
	if bytes.HasPrefix(value, []byte(cborPrefix)) {
		return bytes.Contains(value, []byte("deletionTimestamp"))
	}
	return bytes.Contains(value, []byte(`"deletionTimestamp":"`))
}

// allowsDeletion reports whether a command may exceed the limit because all of its growth prepares
// deletions.
func (r *quotaRow) allowsDeletion(growth mvcc.Usage) bool {
	onlyPreparesDeletions := growth.Keys <= 0 && growth.Bytes <= r.deletionBytes
	// The ceiling is twice the base, plus room for one mark. The check subtracts the base instead
	// of doubling it, which could overflow.
	base := max(r.MaxBytes, r.initialBytes)
	aboveBase := r.Bytes + growth.Bytes - base
	return onlyPreparesDeletions && aboveBase-maxDeletionGrowthBytes <= base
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

// MayPrepareDeletion reports whether value may be a Kubernetes object that is being deleted.
func MayPrepareDeletion(value []byte) bool {
	// The real growth is unknown. The smallest one passes every limit, so only value decides.
	smallestGrowth := mvcc.Usage{Bytes: 1}
	return preparesDeletion(value, smallestGrowth)
}
