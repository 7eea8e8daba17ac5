// Package lease implements leases. Table is the replicated record of each lease's TTL and attached
// keys. Expirer runs on the leader and decides when leases expire.
//
// Table is part of the state machine. It changes only when commands are applied, never because time
// has passed, and its records are written in the same Pebble batch as the keys (invariant R1). The
// attachment of a key to a lease is stored only in the key, so Table is rebuilt from the lease
// records and the keys when the database is opened.
//
// An Expirer is active for one term of one leader. It starts once that leader has applied an entry
// of its own term, and gives every lease the remaining TTL recorded in Table plus a grace period.
// After a leadership transfer, the previous leader's Handover shortens that time again.
// It does not delete expired leases. Instead, it returns them in bounded batches, which the caller
// proposes together with the term, so that a revocation from a deposed leader is rejected when it
// is applied (R19).
//
// # Concurrency
//
// A Table allows one writer and any number of readers. An Expirer is safe for concurrent use. The
// package starts no goroutines and never reads the clock: callers pass the current time to the
// Expirer.
//
// Expirer.mu is acquired before Table.mu, and no lock is acquired while Table.mu is held. The
// Expirer reads key counts from the Table, and the writer of a Table notifies the Expirer only
// after making its change.
package lease
