package store

import (
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
)

// Observer is notified of all key changes, in order, on the apply goroutine. Its methods must not
// block or call the Store.
type Observer interface {
	// Recording reports whether the next batch should record events.
	Recording() bool
	// RecordingPrevious reports whether those events should have mvcc.Event.Previous.
	RecordingPrevious() bool
	// Applied is called when the store has reached revision. events holds the changes since the
	// previous call. If Recording returned false, events is empty and recorded is false. One Apply
	// call may cause several calls.
	Applied(revision int64, events []mvcc.Event, recorded bool)
	// Installed is called with the new revision when a snapshot has replaced the database.
	Installed(revision int64)
}

// Observe registers the observer. Call it once, before the first Apply.
func (s *Store) Observe(o Observer) { s.observer = o }

// ObserveSizes registers, before the first Apply, a function that is called for each put and
// delete before its batch is committed. It must not block or call the Store.
func (s *Store) ObserveSizes(resized func(mvcc.Resize)) { s.sizeObserver = resized }

// ObserveLeases registers the observer of granted and revoked leases, before the first Apply. It is
// called during Apply, before the changes become visible to readers.
func (s *Store) ObserveLeases(o lease.Observer) { s.leaseObserver = o }

// ObserveMembers registers, before the first Apply, a function that Apply and Install call with
// each new member table. It must not block or call the Store.
func (s *Store) ObserveMembers(changed func(MemberTable)) { s.memberObserver = changed }

// PruneUrgentlyIf makes pruning shorten its pauses while urgent returns true, to free memory.
func (s *Store) PruneUrgentlyIf(urgent func() bool) { s.pruner.urgent.Store(&urgent) }
