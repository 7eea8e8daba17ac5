// Package history checks whether the operations that clients observed are linearizable.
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
// checks reject any other history, because their speed and precision depend on this.
//
// # The check
//
// [Linearizable] requires for each key that some order of the operations matches their results and
// respects real time. Porcupine searches key by key, which is sound because linearizability is a
// local property. A history that fails yields a *Violation with the operations that cannot be
// explained. The check does not modify the history, leaves no goroutines running, and reads no
// clock. The same history always yields the same result.
package history
