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
// rules are part of feature level 2, and must not change within it.
const (
	// maxDeletionGrowthBytes limits the growth of an object that is marked for deletion.
	maxDeletionGrowthBytes = 4 << 10
	// maxEncryptedGrowthBytes limits the growth of an encrypted object, whose mark is not visible.
	maxEncryptedGrowthBytes = 512
)

// preparesDeletion reports whether a put may be a step in the deletion of a Kubernetes object.
func preparesDeletion(value []byte, growth mvcc.Usage) bool {
	if growth.Keys != 0 || growth.Bytes <= 0 || growth.Bytes > maxDeletionGrowthBytes {
		return false
	}
	if bytes.HasPrefix(value, []byte("k8s:enc:")) {
		return growth.Bytes <= maxEncryptedGrowthBytes
	}
	if envelope, ok := bytes.CutPrefix(value, []byte("k8s\x00")); ok {
		const raw, metadata, deletionTimestamp = 2, 1, 9
		return len(fieldOf(fieldOf(fieldOf(envelope, raw), metadata), deletionTimestamp)) > 0
	}
	if bytes.HasPrefix(value, []byte("\xd9\xd9\xf7")) { // CBOR
		return bytes.Contains(value, []byte("deletionTimestamp"))
	}
	return bytes.Contains(value, []byte(`"deletionTimestamp":"`))
}

// allowsDeletion reports whether a command may exceed the limit because all of its growth prepares
// deletions.
func (r *quotaRow) allowsDeletion(growth mvcc.Usage) bool {
	base := max(r.MaxBytes, r.initialBytes)
	return growth.Keys <= 0 && growth.Bytes <= r.deletionBytes &&
		r.Bytes+growth.Bytes-base-maxDeletionGrowthBytes <= base
}

// fieldOf returns a length-delimited field of a protobuf message, or nil.
func fieldOf(message []byte, field protowire.Number) []byte {
	for len(message) > 0 {
		number, kind, n := protowire.ConsumeTag(message)
		if n < 0 || kind == protowire.StartGroupType {
			return nil
		}
		if message = message[n:]; number == field && kind == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(message)
			return value
		}
		if n = protowire.ConsumeFieldValue(number, kind, message); n < 0 {
			return nil
		}
		message = message[n:]
	}
	return nil
}

// MayPrepareDeletion reports whether value may be a Kubernetes object that is being deleted.
func MayPrepareDeletion(value []byte) bool { return preparesDeletion(value, mvcc.Usage{Bytes: 1}) }
