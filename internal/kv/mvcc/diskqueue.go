package mvcc

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// The disk queue holds the items that Spill took from both garbage queues, in the order in which
// compactions drop them. The fields are those of garbageItem:
//
//	'j' | 'q' | total, 8 bytes   at, 8 bytes | main, 8 bytes | sub, 4 bytes | sized, 4 bytes | key
const (
	diskQueueKind = 'q'
	diskItemBytes = 24
)

func queueBounds() pebbledb.Bounds {
	return pebbledb.Bounds{
		Lower: []byte{diskIndexPrefix, diskQueueKind},
		Upper: []byte{diskIndexPrefix, diskQueueKind + 1},
	}
}

func appendQueueKey(b []byte, total int64) []byte {
	return binary.BigEndian.AppendUint64(append(b, diskIndexPrefix, diskQueueKind), uint64(total))
}

func appendQueueValue(b []byte, d garbageItem) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(d.at))
	b = binary.BigEndian.AppendUint64(b, uint64(d.main))
	b = binary.BigEndian.AppendUint32(b, d.sub)
	return append(binary.BigEndian.AppendUint32(b, d.sized), d.key...)
}

func decodeQueueItem(key, value []byte) (garbageItem, error) {
	if len(key) != 10 || key[2] > 0x7f || len(value) < diskItemBytes {
		return garbageItem{}, fmt.Errorf("%w: queue key %x", ErrCorruptIndex, key)
	}
	return garbageItem{
		total: int64(binary.BigEndian.Uint64(key[2:])),
		at:    int64(binary.BigEndian.Uint64(value)),
		main:  int64(binary.BigEndian.Uint64(value[8:])),
		sub:   binary.BigEndian.Uint32(value[16:]),
		sized: binary.BigEndian.Uint32(value[20:]),
		key:   string(value[diskItemBytes:]),
	}, nil
}

// queueReader reads the disk queue as it was when the reader was created.
type queueReader struct{ pebbledb.Iterator }

func newQueueReader(from pebbledb.Reader) (queueReader, error) {
	it, err := from.NewIter(queueBounds())
	return queueReader{it}, err
}

// item returns the item that covers an offset.
func (q queueReader) item(offset int64) (garbageItem, error) {
	missing := func() error {
		return fmt.Errorf("%w: the queue lacks offset %d", ErrCorruptIndex, offset)
	}
	if !q.SeekGE(appendQueueKey(nil, offset+1)) {
		return garbageItem{}, cmp.Or(q.Error(), missing())
	}
	value, err := q.ValueAndErr()
	if err != nil {
		return garbageItem{}, err
	}
	d, err := decodeQueueItem(q.Key(), value)
	if err == nil && d.total-d.sizeBytes() > offset {
		err = missing()
	}
	return d, err
}

// upTo is like garbage.upTo, for a revision that has not been compacted.
func (d diskIndex) upTo(from pebbledb.Reader, at int64) (_ int64, err error) {
	if at > d.horizon || d.freed == d.total {
		return d.total, nil
	}
	q, err := newQueueReader(from)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, q.Close()) }()
	low, high := d.freed, d.total
	for low < high {
		switch item, err := q.item(low + (high-low)/2); {
		case err != nil:
			return 0, err
		case item.at <= at:
			low = item.total
		default:
			high = item.total - item.sizeBytes()
		}
	}
	return low, nil
}

// verifyQueue reads every item, and checks that none is missing.
func (d diskIndex) verifyQueue(from pebbledb.Reader) error {
	q, err := newQueueReader(from)
	if err != nil {
		return err
	}
	for item := (garbageItem{total: d.dequeued}); err == nil && item.total < d.total; {
		item, err = q.item(item.total)
	}
	return errors.Join(err, q.Close())
}
