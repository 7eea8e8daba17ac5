package mvcc

import (
	"context"
	"fmt"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// windowEntryBytes is the memory of an entry in the window of a layerSource, without its value.
const windowEntryBytes = 64

// layerSource implements keyrun.Source for a frozen layer. It reads the small values of many keys
// at once, in revision order, because one at a time each would cost a block.
type layerSource struct {
	layer       *layer
	from        pebbledb.Reader
	windowBytes int64

	keys   *cursor // after the window
	window []match
	values [][]byte // of the window, where they are not cached
	next   int      // position in the window
	// older is the number of changes of window[next-1] that Next has not returned yet.
	older  int
	change keyrun.Change
}

func newLayerSource(l *layer, from pebbledb.Reader, windowBytes int64) *layerSource {
	keys := &cursor{at: keyrun.Newest}
	keys.addTree(l.live)
	keys.addTree(l.dead)
	keys.seek("")
	capacity := min(int64(l.live.Len()+l.dead.Len()), windowBytes/windowEntryBytes+1)
	return &layerSource{
		layer: l, from: from, windowBytes: windowBytes, keys: keys,
		window: make([]match, 0, capacity), values: make([][]byte, 0, capacity),
	}
}

// Next implements keyrun.Source.
func (l *layerSource) Next() (*keyrun.Change, error) {
	if l.older > 0 {
		return l.nextOlder(), nil
	}
	if l.next == len(l.window) {
		if err := l.fill(); err != nil || len(l.window) == 0 {
			return nil, err
		}
	}
	e := l.window[l.next].entry
	l.older = len(e.older())
	l.change = keyrun.Change{
		Key: append(l.change.Key[:0], e.key...), Main: e.main, Sub: e.sub, Deleted: e.dead(),
		Replaces: l.existedBefore(e), Followed: e.sized&followedBit != 0,
		ValueBytes: e.sized & valueBits, Create: e.create, Version: e.version, Lease: e.lease(),
		Value: l.values[l.next], HasValue: e.hasInlineValue(),
	}
	l.next++
	return &l.change, nil
}

func (l *layerSource) nextOlder() *keyrun.Change {
	e := l.window[l.next-1].entry
	l.older--
	r := e.older()[l.older]
	l.change = keyrun.Change{
		Key: l.change.Key, Main: r.main, Sub: r.sub, Deleted: r.dead, Replaces: l.existedBefore(e),
	}
	return &l.change
}

// existedBefore reports whether the key of e existed before the change that l.older others precede.
func (l *layerSource) existedBefore(e *entry) bool {
	if l.older > 0 {
		return !e.older()[l.older-1].dead
	}
	return l.layer.replaced.get(e.key) != nil
}

func (e *entry) hasInlineValue() bool { return !e.dead() && e.sized&valueBits <= maxInlineBytes }

// fill reads the next window.
func (l *layerSource) fill() error {
	l.window, l.values, l.next = l.window[:0], l.values[:0], 0
	missing := make([]int, 0, cap(l.window))
	var sizeBytes, missingBytes int64
	for ; l.keys.entry != nil && sizeBytes <= l.windowBytes; l.keys.next() {
		e := l.keys.entry
		var value []byte
		switch cached := e.value.Load(); {
		case !e.hasInlineValue():
		case cached != nil:
			value = *cached
		default:
			missing = append(missing, len(l.window))
			missingBytes += int64(e.sized & valueBits)
		}
		l.window, l.values = append(l.window, match{e, e.revision()}), append(l.values, value)
		sizeBytes = int64(len(l.window))*windowEntryBytes + missingBytes
	}
	free := make([]byte, missingBytes)
	p := plan{from: l.from, matches: l.window}
	return p.eachRecord(context.Background(), missing, func(i int, encoded []byte) error {
		m := l.window[i]
		r, err := decodeRecord(encoded, m.main)
		if err == nil {
			err = r.expand(new([]byte))
		}
		if err != nil {
			return err
		}
		if len(r.value) != int(m.sized&valueBits) {
			return fmt.Errorf("%w: revision %+v differs from its summary", ErrMalformed, m.rev)
		}
		n := copy(free, r.value)
		l.values[i], free = free[:n], free[n:]
		return nil
	})
}
