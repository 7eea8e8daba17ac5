package index

import (
	"context"
	"fmt"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// windowEntryBytes is the memory of an entry in the window of a layerSource, without its value.
const windowEntryBytes = 64

// layerSource implements keyrun.Source for a frozen layer. It reads the small values of many keys
// at once, in revision order, because one at a time each would cost a block.
type layerSource struct {
	layer       *Layer
	from        pebbledb.Reader
	windowBytes int64

	keys     *Cursor  // after the window
	window   []Match  // the next keys, in order
	values   [][]byte // their values, or nil for those that the run does not repeat
	position int      // of the next key in the window
	// olderLeft is the number of changes of window[position-1] that Next has not returned yet.
	olderLeft int
	change    keyrun.Change // the last result of Next
}

// NewLayerSource returns the changes of a frozen layer in the order of a run. It reads small values
// from the records, about windowBytes at a time.
func NewLayerSource(l *Layer, from pebbledb.Reader, windowBytes int64) keyrun.Source {
	keys := &Cursor{At: keyrun.Newest}
	keys.addTree(l.live)
	keys.addTree(l.dead)
	keys.Seek("")
	// A window ends with the first entry that exceeds windowBytes.
	capacity := min(int64(l.Keys()), windowBytes/windowEntryBytes+1)
	return &layerSource{
		layer: l, from: from, windowBytes: windowBytes, keys: keys,
		window: make([]Match, 0, capacity), values: make([][]byte, 0, capacity),
	}
}

// Next implements keyrun.Source.
func (s *layerSource) Next() (*keyrun.Change, error) {
	if s.olderLeft > 0 {
		return s.nextOlder(), nil
	}
	if s.position == len(s.window) {
		if err := s.fill(); err != nil {
			return nil, err
		}
		if len(s.window) == 0 {
			return nil, nil // the end of the layer
		}
	}
	e := s.window[s.position].Entry
	s.olderLeft = len(e.Older())
	s.change = keyrun.Change{
		Key: append(s.change.Key[:0], e.Key...), Main: e.Main, Sub: e.Sub, Deleted: e.Dead(),
		Replaces: s.existedBefore(e), Followed: e.sized&followedBit != 0,
		ValueBytes: e.sized & valueBits, Create: e.Create, Version: e.Version, Lease: e.Lease(),
		Value: s.values[s.position], HasValue: e.hasInlineValue(),
	}
	s.position++
	return &s.change, nil
}

// nextOlder returns the next superseded change of the last key. A run lists them newest first.
func (s *layerSource) nextOlder() *keyrun.Change {
	e := s.window[s.position-1].Entry
	s.olderLeft--
	r := e.Older()[s.olderLeft]
	s.change = keyrun.Change{
		Key: s.change.Key, Main: r.Main, Sub: r.Sub, Deleted: r.Dead, Replaces: s.existedBefore(e),
	}
	return &s.change
}

// existedBefore reports whether the key of e existed before the change that is being returned.
// s.olderLeft is the number of the key's earlier changes in the layer.
func (s *layerSource) existedBefore(e *Entry) bool {
	if s.olderLeft > 0 {
		return !e.Older()[s.olderLeft-1].Dead
	}
	return s.layer.replaced.get(e.Key) != nil
}

// hasInlineValue reports whether a run repeats the latest value.
func (e *Entry) hasInlineValue() bool { return !e.Dead() && e.ValueBytes() <= MaxInlineBytes }

// fill reads the next window.
func (s *layerSource) fill() error {
	s.window = s.window[:0]
	s.values = s.values[:0]
	s.position = 0
	missing := make([]int, 0, cap(s.window)) // positions of the values that are not cached
	var sizeBytes, missingBytes int64
	for ; s.keys.Entry != nil && sizeBytes <= s.windowBytes; s.keys.Next() {
		e := s.keys.Entry
		var value []byte
		cached := e.value.Load()
		switch {
		case !e.hasInlineValue():
			// The run has only its length.
		case cached != nil:
			value = *cached
		default:
			missing = append(missing, len(s.window))
			missingBytes += int64(e.ValueBytes())
		}
		s.window = append(s.window, e.Latest())
		s.values = append(s.values, value)
		sizeBytes = int64(len(s.window))*windowEntryBytes + missingBytes
	}
	return s.readValues(missing, missingBytes)
}

// readValues reads the values at some positions of the window into one buffer of their total size.
func (s *layerSource) readValues(missing []int, missingBytes int64) error {
	free := make([]byte, missingBytes)
	list := MatchList{From: s.from, Matches: s.window}
	return list.ReadRecords(context.Background(), missing, func(i int, encoded []byte) error {
		m := s.window[i]
		r, err := record.Decode(encoded, m.Main)
		if err != nil {
			return err
		}
		if err := r.Expand(new([]byte)); err != nil {
			return err
		}
		if len(r.Value) != m.ValueBytes() {
			// The length may come from a corrupt summary. The run must not get a truncated value.
			return fmt.Errorf("%w: revision %+v differs from its summary", record.ErrMalformed,
				m.Rev)
		}
		n := copy(free, r.Value)
		s.values[i] = free[:n]
		free = free[n:]
		return nil
	})
}
