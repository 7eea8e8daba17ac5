package mvcc

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// maxHistoryValueBytes is the total size of the values after which KeyHistory ends a page.
const maxHistoryValueBytes = 1 << 20

// HistoryRequest requests the retained changes of a key, newest first.
type HistoryRequest struct {
	Key string
	// Before, if positive, selects only the changes before that revision.
	Before int64
	// Limit is the maximum number of changes. It must be positive.
	Limit int
	// MaxValueBytes is the length at which values are cut off.
	MaxValueBytes int64
}

// KeyHistory is like ChangesOf, but also reads the record of each change to fill in its
// ChangeDetails. It is safe for concurrent use.
func (s *State) KeyHistory(q HistoryRequest) (changes []KeyChange, more bool, err error) {
	changes, more = s.ChangesOf(q.Key, q.Before, q.Limit)
	size := 0
	for i := range changes {
		if size >= maxHistoryValueBytes {
			return changes[:i], true, nil
		}
		changes[i].ChangeDetails, err = s.detailsOf(q, changes[i].Revision)
		if errors.Is(err, errRevisionPruned) {
			return changes[:i], false, nil // a compaction has just removed the remaining changes
		}
		if err != nil {
			return nil, false, err
		}
		size += len(changes[i].Value)
	}
	return changes, more, nil
}

// ChangeDetails is the part of a KeyChange that is stored only on disk.
type ChangeDetails struct {
	Version, Lease int64
	// Value is the start of the value, and ValueBytes is the size of the whole value.
	Value      string
	ValueBytes int64
	// Attribution is as in Event.
	Attribution string
}

// detailsOf reads the change of q.Key at revision main.
func (s *State) detailsOf(q HistoryRequest, main int64) (ChangeDetails, error) {
	rev := s.revisionOf(q.Key, main)
	if rev.Main != main {
		return ChangeDetails{}, errRevisionPruned
	}
	value, closer, err := s.db.Get(appendRecordKey(nil, rev))
	if errors.Is(err, pebble.ErrNotFound) && main <= s.CompactRevision() {
		return ChangeDetails{}, errRevisionPruned
	}
	if err != nil {
		return ChangeDetails{}, fmt.Errorf("failed to read revision %+v: %w", rev, err)
	}
	defer closer.Close()
	r, err := decodeRecord(value, main)
	if err == nil {
		err = r.expand(new([]byte))
	}
	size := int64(len(r.value))
	return ChangeDetails{
		Version: r.version, Lease: r.lease, Value: string(r.value[:min(size, q.MaxValueBytes)]),
		ValueBytes: size, Attribution: string(r.attribution),
	}, err
}

// revisionOf returns the last retained change of a key at or before main, or the zero Revision.
func (s *State) revisionOf(key string, main int64) (rev Revision) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	e := s.live.get(key)
	if e == nil {
		e = s.dead.get(key)
	}
	if e != nil {
		rev, _ = e.at(main)
	}
	return rev
}
