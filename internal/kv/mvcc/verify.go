package mvcc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
)

// verifyWindow is the number of keys whose records verifyDiskIndex reads at a time.
const verifyWindow = 1 << 16

// verifyDiskIndex compares every existing key in the index with its record, and checks the totals.
func (s *State) verifyDiskIndex(progress *loadProgress) error {
	if !s.view.IsLayered() {
		return nil
	}
	progress.total += int(s.view.KeyCount())
	var window []index.Match
	var keys, sizeBytes int64
	var windowErr error
	visit := func(e *index.Entry) bool {
		keys++
		sizeBytes += e.SizeBytes()
		window = append(window, e.Latest())
		if len(window) < verifyWindow {
			return true
		}
		windowErr = s.verifyMatches(window)
		if windowErr == nil {
			windowErr = progress.advance(len(window))
		}
		window = slices.Delete(window, 0, len(window))
		return windowErr == nil
	}
	err := s.view.AscendExisting(index.Interval{Unbounded: true}, index.WithValues, visit)
	if err != nil || windowErr != nil {
		return errors.Join(err, windowErr)
	}
	if err := s.verifyMatches(window); err != nil {
		return err
	}
	if err := s.view.Disk.VerifyQueue(s.db.Reader); err != nil {
		return err
	}
	// A page that has lost a key passes the comparison of the keys that remain.
	if want := s.view.KeyCount(); keys != want {
		return fmt.Errorf("%w: it has %d keys, but its totals have %d", ErrCorruptIndex, keys, want)
	}
	if want := s.view.Meta.Bytes - s.HistoryBytes(); sizeBytes != want {
		return fmt.Errorf("%w: its keys have %d bytes, but its totals have %d", ErrCorruptIndex,
			sizeBytes, want)
	}
	return nil
}

// verifyMatches compares the latest revisions of some keys with their records.
func (s *State) verifyMatches(matches []index.Match) error {
	list := index.MatchList{From: s.db.Reader, Matches: matches}
	all := make([]int, len(matches))
	for i := range all {
		all[i] = i
	}
	err := list.ReadRecords(context.Background(), all, func(i int, encoded []byte) error {
		m := matches[i]
		r, err := record.DecodeCopy(encoded, m.Main, nil)
		if err != nil {
			return err
		}
		if !describes(m.Entry, r) {
			return fmt.Errorf("%w: revision %+v differs from its record", ErrCorruptIndex, m.Rev)
		}
		return nil
	})
	if errors.Is(err, record.ErrPruned) {
		// Nothing prunes during Open, so the record is lost.
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return err
}

// describes reports whether an entry agrees with the record of its latest revision.
func describes(e *index.Entry, r record.Record) bool {
	if value := e.CachedValue(); value != nil && !bytes.Equal(*value, r.Value) {
		return false
	}
	return e.Key == string(r.Key) && e.SizeBytes() == r.SizeBytes() &&
		e.Create == r.Create && e.Version == r.Version && e.Lease() == r.Lease
}

// verifySummaries reads every record that the summaries cover, and compares the two.
func (s *State) verifySummaries(progress *loadProgress) (err error) {
	it, err := s.db.NewIter(record.SummariesFrom(Revision{}))
	if err != nil {
		return err
	}
	// A read error also ends the loop below, and Close then returns it.
	defer func() { err = errors.Join(err, it.Close()) }()
	var want []byte
	var previous Revision
	for ok := it.First(); ok; ok = it.Next() {
		last, err := record.DecodeSummaryKey(it.Key())
		if err != nil {
			return err
		}
		bounds := record.After(previous)
		bounds.Upper = record.After(last).Lower
		previous = last
		want = want[:0]
		err = record.Each(s.db.Reader, bounds, func(rev Revision, r record.Record) error {
			want = record.AppendSummarized(want, rev, r)
			return nil
		})
		if err != nil {
			return err
		}
		got, err := it.ValueAndErr()
		if err != nil {
			return err
		}
		// These records are not in the total, so the call only lets the caller abort Open.
		if err := progress.advance(0); err != nil {
			return err
		}
		if !bytes.Equal(got, want) {
			return fmt.Errorf("%w: summary %x differs from its records", ErrMalformed, it.Key())
		}
	}
	return nil
}
