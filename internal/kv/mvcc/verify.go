package mvcc

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// verifyWindow is the number of keys whose records verifyDiskIndex reads at a time.
const verifyWindow = 1 << 16

// verifyDiskIndex compares every existing key in the index with its record, and checks the totals.
func (s *State) verifyDiskIndex(progress *loadProgress) error {
	if !s.isLayered() {
		return nil
	}
	progress.total += int(s.keyCount())
	var window []match
	var keys, sizeBytes int64
	var failed error
	err := s.ascendExisting(interval{unbounded: true}, true, func(e *entry) bool {
		keys++
		sizeBytes += e.sizeBytes()
		window = append(window, match{e, e.revision()})
		if len(window) == verifyWindow {
			failed = errors.Join(s.verifyMatches(window), progress.advance(len(window)))
			window = slices.Delete(window, 0, len(window))
		}
		return failed == nil
	})
	err = errors.Join(err, failed, s.verifyMatches(window), s.disk.verifyQueue(s.db.Reader))
	if err == nil && (keys != s.keyCount() || sizeBytes+s.HistoryBytes() != s.meta.bytes) {
		err = fmt.Errorf("%w: its keys differ from its totals", ErrCorruptIndex)
	}
	return err
}

func (s *State) verifyMatches(matches []match) error {
	p := plan{from: s.db.Reader, matches: matches}
	all := make([]int, len(matches))
	for i := range all {
		all[i] = i
	}
	err := p.eachRecord(context.Background(), all, func(i int, encoded []byte) error {
		e := matches[i]
		r, err := copyRecord(encoded, e.main)
		if err != nil {
			return err
		}
		value := e.value.Load()
		if string(r.key) != e.key || r.sizeBytes() != e.sizeBytes() || r.create != e.create ||
			r.version != e.version || r.lease != e.lease() ||
			value != nil && string(*value) != string(r.value) {
			return fmt.Errorf("%w: revision %+v differs from its record", ErrCorruptIndex, e.rev)
		}
		return nil
	})
	if errors.Is(err, errRevisionPruned) {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return err
}
