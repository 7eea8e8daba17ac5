// Package history checks whether the operations that clients observed satisfy the consistency
// guarantees of the key-value store.
//
// # The history
//
// A History is a list of operations, each with its call time, return time and result. Times are
// only compared with each other, so any monotonic clock that all clients share will do: a counter,
// a simulated clock, or the monotonic clock of a process that runs all clients. An operation has
// one of three outcomes:
//
//   - done: it returned a result.
//   - unknown: the client stopped waiting. It may take effect at any later time, or never.
//   - refused: it returned an error that guarantees that it had no effect. It is not checked.
//
// Every written value must be unique, so that a read identifies the write that it observed. The
// checkers reject any other history, because their speed and precision depend on this.
//
// # The checks
//
//   - [Linearizable]: for each key, some order of the operations matches their results and respects
//     real time. Porcupine searches key by key, which is sound because linearizability is a local
//     property.
//   - [Revisions]: the revision is a logical clock. Every write has a unique revision, later writes
//     have higher ones, and no client sees it decrease.
//   - [Snapshots]: a read of one or many keys at revision R, even a stale read, returns exactly the
//     state at R.
//   - [Acknowledged]: every acknowledged write is in the final state, unless a later write replaced
//     it.
//
// Linearizable works per key and Revisions across keys. Together they establish strict
// serializability for single-key writes and reads of any number of keys. [All] runs the first three
// checks.
//
// A history that fails a check yields a *Violation with the operations that cannot be explained.
// The checkers do not modify the history, leave no goroutines running, and read no clock. The same
// history always yields the same result.
//
// # Relation to package checker
//
// This package is written for small histories, such as the simulator's: keys are arbitrary strings,
// each write changes one key, and a check may scan the whole history for each read. Package
// hammer/checker has its own revision and snapshot checks, because it must handle millions of
// operations, multi-key writes and watch events. It calls Linearizable on a sample of keys as a
// deliberate second opinion.
package history
