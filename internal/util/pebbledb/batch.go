package pebbledb

import (
	"github.com/cockroachdb/pebble/v2"
)

// Batch collects writes that take effect atomically. It copies keys and values, and is not safe for
// concurrent use.
type Batch struct {
	batch any // a *pebble.Batch
	space *space
}

func unwrapBatch(b Batch) *pebble.Batch { return b.batch.(*pebble.Batch) }

// IsZero reports whether b is the zero value, which refers to no batch.
func (b Batch) IsZero() bool { return b.batch == nil }

// Set writes a key.
func (b Batch) Set(key, value []byte) error { return unwrapBatch(b).Set(key, value, nil) }

// SetParts writes a key whose value is head followed by tail, without joining them first. It
// returns the batch's copy of the value, which the caller may modify until the next write.
func (b Batch) SetParts(key, head, tail []byte) ([]byte, error) {
	op := unwrapBatch(b).SetDeferred(len(key), len(head)+len(tail))
	copy(op.Key, key)
	copy(op.Value, head)
	copy(op.Value[len(head):], tail)
	return op.Value, op.Finish()
}

// Delete deletes a key.
func (b Batch) Delete(key []byte) error { return unwrapBatch(b).Delete(key, nil) }

// DeleteRange deletes the keys in [from, to).
func (b Batch) DeleteRange(from, to []byte) error {
	return unwrapBatch(b).DeleteRange(from, to, nil)
}

// Len returns the size of the writes in bytes.
func (b Batch) Len() int { return unwrapBatch(b).Len() }

// Count returns the number of writes.
func (b Batch) Count() int { return int(unwrapBatch(b).Count()) }

// Commit makes the writes visible. They are durable after the next flush.
func (b Batch) Commit() error {
	b.space.unflushedBytes.Add(int64(b.Len()))
	return unwrapBatch(b).Commit(pebble.NoSync)
}

// Reset empties the batch, so that it can be used again, also after Commit.
func (b Batch) Reset() { unwrapBatch(b).Reset() }

// Close releases the batch, and discards its writes unless they were committed.
func (b Batch) Close() error { return unwrapBatch(b).Close() }
