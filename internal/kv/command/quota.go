package command

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/util/wire"
)

// QuotaChange sets the limits of a prefix, where 0 means no limit. If both limits are 0, it deletes
// the prefix's quota.
type QuotaChange struct {
	Prefix            string
	MaxKeys, MaxBytes int64
}

// Deletes reports whether the change deletes the quota.
func (q QuotaChange) Deletes() bool { return q.MaxKeys == 0 && q.MaxBytes == 0 }

// Check returns an error if a limit is negative or the prefix is too long.
func (q QuotaChange) Check() error {
	return keyspace.CheckQuota(q.Prefix, q.MaxKeys, q.MaxBytes)
}

func (q QuotaChange) encode() []byte {
	b := binary.AppendUvarint(binary.AppendUvarint(nil, uint64(q.MaxKeys)), uint64(q.MaxBytes))
	return append(b, q.Prefix...)
}

// decodeQuotaChange returns nil if b is malformed.
func decodeQuotaChange(b []byte) *QuotaChange {
	d := wire.Decoder{Rest: b}
	maxKeys, maxBytes := d.Uint(), d.Uint()
	prefix := d.Rest
	if d.Rest = nil; !d.Done() || max(maxKeys, maxBytes) > math.MaxInt64 ||
		len(prefix) > keyspace.MaxQuotaPrefixBytes {
		return nil
	}
	return &QuotaChange{string(prefix), int64(maxKeys), int64(maxBytes)}
}

func (q QuotaChange) describe() string {
	if q.Deletes() {
		return "delete the quota of prefix " + key([]byte(q.Prefix))
	}
	return fmt.Sprintf("set the quota of prefix %s: max keys %d, max bytes %d",
		key([]byte(q.Prefix)), q.MaxKeys, q.MaxBytes)
}

// Range returns the keys with the prefix, in the notation of a RangeRequest.
func (q QuotaChange) Range() (key, end []byte) { return keyspace.PrefixRange(q.Prefix) }
