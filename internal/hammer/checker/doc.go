// Package checker verifies that the history recorded by "kvorum hammer" satisfies the guarantees of
// a revisioned key-value store. It checks every operation, in about the time that it takes to sort
// them.
//
// # The history
//
// Each operation has a call time and a return time on one monotonic clock, and its response. Every
// written value identifies its write (see [Value]), so each read can be traced to its origin. An
// operation without a response may take effect at any later time, or never, and is known only
// through what other operations observed. If any part of it was observed, it was applied, and all
// guarantees must then hold for it.
//
// # The checks
//
//   - one cluster: all responses come from the same cluster.
//   - revisions: each write has exactly one revision, which no other write shares, and no key has
//     two values at one revision.
//   - origin: every value read was written by an operation that was called earlier and not
//     rejected, and every delete event corresponds to a delete request.
//   - snapshots: a read at a revision, even a stale one, returns exactly the writes up to that
//     revision, and transaction conditions are evaluated against the same state.
//   - real time: an operation that starts after another has returned, or after a watch event was
//     received, does not have a lower revision. A write has a higher one.
//   - watch: events arrive in revision order, exactly once and without gaps. The events of one
//     revision arrive together, and none arrives after a progress notification that covers it.
//   - late writes: a write for which a member returned a timeout is not applied after one that was
//     sent more than ten seconds later.
//   - leases: a key exists for its full TTL after the last renewal was sent, and not much longer.
//   - locks: no two clients hold a lock at once, and fencing tokens increase.
//   - linearizable: Porcupine finds a linearization for a sample of keys.
//   - recovery: members recover on their own after a fault ends.
//
// If the first five checks pass, revision order is a serialization that explains all responses, so
// together they establish strict serializability.
//
// Porcupine's search is a deliberate second opinion, which does not rely on revision order.
//
// The package does not modify the history, leaves no goroutines running, and reads no clock. The
// same history always yields the same result.
package checker
