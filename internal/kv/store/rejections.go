package store

import (
	"errors"
	"slices"
	"sync"

	"github.com/kvorum/kvorum/replica/group"
)

const (
	// The rejection log retains at least retainedRejections entries, and up to rejectionsPerEntry
	// commands for each.
	retainedRejections = 64
	rejectionsPerEntry = 8
)

// ErrCompareFailed is recorded for a transaction that took its failure branch.
var ErrCompareFailed = errors.New("transaction compare failed")

// Rejections describes the commands of one entry that were rejected or whose compare failed.
type Rejections struct {
	Index group.Index
	// Count is the number of commands that were rejected or whose compare failed. First holds the
	// first few of them.
	Count int
	First []Rejection
}

// Rejection describes one command that was rejected or whose compare failed.
type Rejection struct {
	// Command is the position of the command in the entry.
	Command int
	// Err is the command's Result.Err, or ErrCompareFailed.
	Err error
}

// appendRejection adds a command to the rejections of one batch.
func appendRejection(all []Rejections, index group.Index, r Rejection) []Rejections {
	isFirstOfEntry := len(all) == 0 || all[len(all)-1].Index != index
	if isFirstOfEntry {
		all = append(all, Rejections{Index: index})
	}
	last := &all[len(all)-1]
	last.Count++
	if len(last.First) < rejectionsPerEntry {
		last.First = append(last.First, r)
	}
	return all
}

// rejectionLog holds the rejections of recent entries, for diagnostics. It is safe for concurrent
// use.
type rejectionLog struct {
	mu sync.Mutex
	// since is the first index from which last is complete. It never decreases.
	since group.Index
	last  []Rejections // sorted by index
}

// add records the rejections of one batch.
func (r *rejectionLog) add(all []Rejections) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last = append(r.last, all...)
	// Trimming moves the whole list, so it waits until it can drop half.
	if len(r.last) < 2*retainedRejections {
		return
	}
	old := len(r.last) - retainedRejections
	r.since = max(r.since, r.last[old-1].Index+1)
	r.last = slices.Delete(r.last, 0, old)
}

// skipThrough records that the entries up to index were applied elsewhere: before Open, or in a
// snapshot. Their absence from the log must not be read as a success.
func (r *rejectionLog) skipThrough(index group.Index) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.since = max(r.since, index+1)
}

// Rejected returns the rejections of an applied entry. It returns false if the entry is too old,
// or was applied before Open or as part of a snapshot.
func (s *Store) Rejected(index group.Index) (Rejections, bool) {
	r := &s.rejections
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, one := range r.last {
		if one.Index == index {
			return one, true
		}
	}
	return Rejections{}, index >= r.since
}
