package index

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// The disk queue holds the items that Spill took from both garbage queues, in the order in which
// compactions drop them. The fields are those of GarbageItem:
//
//	Pebble key     'j' | 'q' | Total, 8 bytes
//	Pebble value   at, 8 bytes | Main, 8 bytes | Sub, 4 bytes | sized, 4 bytes | Key
//
// Total is the offset at which the item ends, so one search finds the item at any offset.
const (
	queueTotalOffset = 2
	queueKeyBytes    = queueTotalOffset + 8

	queueMainOffset  = 8
	queueSubOffset   = queueMainOffset + 8
	queueSizedOffset = queueSubOffset + 4
	// DiskItemBytes is the length of an item's Pebble value without its Key.
	DiskItemBytes = queueSizedOffset + 4
)

func queueBounds() pebbledb.Bounds {
	return pebbledb.Bounds{
		Lower: []byte{record.DiskIndexPrefix, record.DiskQueueKind},
		Upper: []byte{record.DiskIndexPrefix, record.DiskQueueKind + 1},
	}
}

// AppendQueueKey appends the Pebble key of the item that ends at an offset of the disk queue.
func AppendQueueKey(b []byte, total int64) []byte {
	b = append(b, record.DiskIndexPrefix, record.DiskQueueKind)
	return binary.BigEndian.AppendUint64(b, uint64(total))
}

// AppendQueueValue appends the Pebble value of an item. Its Total is in the key instead.
func AppendQueueValue(b []byte, item GarbageItem) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(item.at))
	b = binary.BigEndian.AppendUint64(b, uint64(item.Main))
	b = binary.BigEndian.AppendUint32(b, item.Sub)
	b = binary.BigEndian.AppendUint32(b, item.sized)
	return append(b, item.Key...)
}

func decodeQueueItem(key, value []byte) (GarbageItem, error) {
	item, itemKey, err := decodeQueueFields(key, value)
	item.Key = string(itemKey)
	return item, err
}

// decodeQueueFields returns the item's Key separately, as a part of value.
func decodeQueueFields(key, value []byte) (_ GarbageItem, itemKey []byte, _ error) {
	if len(key) != queueKeyBytes {
		return GarbageItem{}, nil, fmt.Errorf("%w: queue key %x", ErrCorruptIndex, key)
	}
	total := int64(binary.BigEndian.Uint64(key[queueTotalOffset:]))
	if total < 0 {
		return GarbageItem{}, nil, fmt.Errorf("%w: negative queue offset %d", ErrCorruptIndex,
			total)
	}
	if len(value) < DiskItemBytes {
		return GarbageItem{}, nil, fmt.Errorf(
			"%w: the queue item that ends at %d has only %d bytes", ErrCorruptIndex, total,
			len(value))
	}
	return GarbageItem{
		Total: total,
		at:    int64(binary.BigEndian.Uint64(value)),
		Main:  int64(binary.BigEndian.Uint64(value[queueMainOffset:])),
		Sub:   binary.BigEndian.Uint32(value[queueSubOffset:]),
		sized: binary.BigEndian.Uint32(value[queueSizedOffset:]),
	}, value[DiskItemBytes:], nil
}

// QueueReader reads the disk queue as it was when the reader was created.
type QueueReader struct{ pebbledb.Iterator }

// NewQueueReader returns a QueueReader, which the caller must close.
func NewQueueReader(from pebbledb.Reader) (QueueReader, error) {
	it, err := from.NewIter(queueBounds())
	return QueueReader{it}, err
}

// Item returns the item that covers an offset.
func (q QueueReader) Item(offset int64) (GarbageItem, error) {
	found := q.SeekGE(AppendQueueKey(nil, offset+1)) // the first item that ends after the offset
	missing := func() error {
		return fmt.Errorf("%w: the queue lacks offset %d", ErrCorruptIndex, offset)
	}
	if !found {
		return GarbageItem{}, cmp.Or(q.Error(), missing())
	}
	value, err := q.ValueAndErr()
	if err != nil {
		return GarbageItem{}, err
	}
	item, err := decodeQueueItem(q.Key(), value)
	if err != nil {
		return GarbageItem{}, err
	}
	if start := item.Total - item.SizeBytes(); start > offset {
		return GarbageItem{}, missing() // the search has found a later item
	}
	return item, nil
}

// UpTo is like Garbage.UpTo, but searches only from d.Freed onward.
func (d Disk) UpTo(from pebbledb.Reader, at int64) (_ int64, err error) {
	// The last item is at most a tombstone at the horizon, which the next revision drops.
	if at > d.Horizon || d.Freed == d.Total {
		return d.Total, nil
	}
	q, err := NewQueueReader(from)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, q.Close()) }()
	// This is a binary search over offsets. Both bounds are always between two items.
	low, high := d.Freed, d.Total
	for low < high {
		item, err := q.Item(low + (high-low)/2)
		switch {
		case err != nil:
			return 0, err
		case item.at <= at:
			low = item.Total
		default:
			high = item.Total - item.SizeBytes()
		}
	}
	return low, nil
}
