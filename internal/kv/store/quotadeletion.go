package store

import (
	"github.com/kvorum/kvorum/internal/kv/kubeobject"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/level"
)

// Kubernetes deletes an object that has a finalizer or a grace period in steps. The API server
// first adds metadata.deletionTimestamp, and controllers then update the object until it can be
// removed. If a full quota rejected these writes, nothing could free its space.
//
// Any client can forge such a write, so they may raise the usage only to about twice the limit. The
// rules are part of level.QuotaDeletion and level.CompressedObjects, and must not change within
// them.
const (
	// maxDeletionGrowthBytes limits the growth of an object that is marked for deletion.
	maxDeletionGrowthBytes = 4 << 10
	// An encrypted object, whose mark is not visible, may grow by encryptedGrowthBytes, plus
	// 1/compressionJitterFraction of its size.
	encryptedGrowthBytes      = 512
	compressionJitterFraction = 16
)

// preparesDeletion reports whether a put may be a step in the deletion of a Kubernetes object.
func (a *applier) preparesDeletion(value []byte, growth mvcc.Usage) bool {
	isUpdate := growth.Keys == 0
	growsSlightly := growth.Bytes > 0 && growth.Bytes <= maxDeletionGrowthBytes
	if !isUpdate || !growsSlightly || a.level.load() < level.QuotaDeletion {
		return false
	}
	knowsCompression := a.level.load() >= level.CompressedObjects
	if kubeobject.IsEncrypted(value) {
		limit := int64(encryptedGrowthBytes)
		if knowsCompression {
			// The object may have been compressed first. A timestamp then shifts the matches of
			// the compressor, and can add 2 KiB to a large object.
			limit += int64(len(value)) / compressionJitterFraction
		}
		return growth.Bytes <= limit
	}
	// The proposer has looked into a compressed object, so that no member decompresses it here.
	return (knowsCompression && a.hasDeletionMark) || kubeobject.HasDeletionTimestamp(value)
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
