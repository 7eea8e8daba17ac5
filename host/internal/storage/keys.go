package storage

import (
	"errors"
	"iter"
	"slices"

	"github.com/kvorum/kvorum/host/internal/digest"
	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Reader implements host.Reader. It collects disk errors for the function that created it.
type Reader struct {
	from pebbledb.Reader
	err  error
}

func appKey(key []byte) []byte {
	out := make([]byte, 0, 1+len(key))
	return append(append(out, appPrefix), key...)
}

// Get returns the value of key, or nil if the key does not exist.
func (r *Reader) Get(key []byte) []byte { return r.get(appKey(key)) }

// LastEvent returns the sequence number of the latest event, or 0.
func (r *Reader) LastEvent() uint64 {
	return hoststate.DecodeLastEvent(r.get(hostKey(hoststate.LastEventKey)))
}

func (r *Reader) get(key []byte) []byte {
	value, closer, err := r.from.Get(key)
	if errors.Is(err, pebbledb.ErrNotFound) {
		return nil
	}
	if err != nil {
		r.err = errors.Join(r.err, err)
		return nil
	}
	out := append([]byte{}, value...) // an empty value must not be nil
	r.err = errors.Join(r.err, closer.Close())
	return out
}

// Scan yields the keys in [from, to) and their values in ascending order. A nil from or to leaves
// that end unbounded. The caller may retain the keys and values.
func (r *Reader) Scan(from, to []byte) iter.Seq2[[]byte, []byte] {
	return r.strip(r.scan(bounds(from, to)))
}

// ScanBack is like Scan, in descending order.
func (r *Reader) ScanBack(from, to []byte) iter.Seq2[[]byte, []byte] {
	low, high := bounds(from, to)
	return r.strip(r.walk(low, high, pebbledb.Iterator.Last, pebbledb.Iterator.Prev))
}

func bounds(from, to []byte) (low, high []byte) {
	if to == nil {
		return appKey(from), []byte{appPrefix + 1}
	}
	return appKey(from), appKey(to)
}

func (r *Reader) strip(all iter.Seq2[[]byte, []byte]) iter.Seq2[[]byte, []byte] {
	return func(yield func([]byte, []byte) bool) {
		for key, value := range all {
			// Pebble reuses both buffers, also for other goroutines once the loop has ended.
			n := len(key) - 1
			both := slices.Concat(key[1:], value)
			if !yield(both[:n:n], both[n:]) {
				return
			}
		}
	}
}

func (r *Reader) scan(low, high []byte) iter.Seq2[[]byte, []byte] {
	return r.walk(low, high, pebbledb.Iterator.First, pebbledb.Iterator.Next)
}

func (r *Reader) walk(
	low, high []byte, first, next func(pebbledb.Iterator) bool,
) iter.Seq2[[]byte, []byte] {
	return func(yield func([]byte, []byte) bool) {
		it, err := r.from.NewIter(pebbledb.Bounds{Lower: low, Upper: high})
		if err != nil {
			r.err = errors.Join(r.err, err)
			return
		}
		defer func() { r.err = errors.Join(r.err, it.Close()) }()
		for ok := first(it); ok; ok = next(it) {
			value, err := it.ValueAndErr()
			if err != nil {
				r.err = errors.Join(r.err, err)
				return
			}
			if !yield(it.Key(), value) {
				return
			}
		}
	}
}

// Batch implements host.Batch.
type Batch struct {
	Reader
	batch pebbledb.Batch
	Info  hoststate.CommandInfo
	// writes is the sum of digest.Write over all writes, so that their order does not matter.
	writes uint64
}

// Set sets the value of a key.
func (b *Batch) Set(key, value []byte) {
	b.writes += digest.Write(1, key, value)
	b.err = errors.Join(b.err, b.batch.Set(appKey(key), value))
}

// Delete deletes a key if it exists.
func (b *Batch) Delete(key []byte) {
	b.writes += digest.Write(2, key, nil)
	b.err = errors.Join(b.err, b.batch.Delete(appKey(key)))
}

// DeleteRange deletes the keys in [from, to), with the same bounds as Scan.
func (b *Batch) DeleteRange(from, to []byte) {
	low, high := bounds(from, to)
	b.writes += digest.Write(3, low, high)
	b.err = errors.Join(b.err, b.batch.DeleteRange(low, high))
}
