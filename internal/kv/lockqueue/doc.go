// Package lockqueue implements the protocol of the Lock and Election services with ordinary keys.
// It starts no goroutine and reads no clock, so the simulator runs it unchanged.
//
// A lock or an election is a queue of keys under a name. Each request creates a key attached to its
// lease, and the oldest key holds the lock. The key's create revision is the fencing token, which
// increases from one holder to the next (R21 in docs/internals/invariants.md).
//
// A failed request must delete its key, or the key would block the queue for as long as the lease
// is renewed. Two things complicate that:
//
//   - Requests with the same lease share a key, and a retry through another member may have
//     acquired the lock by then. A request that finds an unmodified key therefore claims it by
//     writing it again. The creator deletes the key only if it is unmodified, and any other request
//     only if it is not first in the queue.
//   - A request can fail while its write is in flight. The stored key does not show whether that
//     write or a retry created it, so the cleanup waits for the write's result.
package lockqueue
