// Package driver contains the logic of a member's event loop, log writer and applier, without the
// goroutines that run them.
//
// replica.Member calls it from real goroutines, and the simulator calls it from a deterministic
// scheduler. The simulator therefore exercises the production code for batching, delayed commit
// notices, inline applies and log truncation.
//
//	clients ─ Submit, BeginRead ─┐              ┌─> Appends ─ Write, Written ─┐
//	peers ─── Receive ──> Inbox ─┼─> RunOnce ───┤                             ├─> Inbox
//	clock ─── Tick, Alarm ───────┘              └─> Applies ─ Apply, Applied ─┘
//
// # Invariants
//
// The numbers refer to docs/internals/invariants.md. The first three follow from one condition
// each, which has a mutant in the simulator.
//
//   - Entries are applied in order: the loop applies inline only while the applier has nothing to
//     do (R10).
//   - The log is not truncated beyond the state machine's durable index (R3).
//   - A command is reported as not proposed only if the loop has not taken its batch (R22).
//
// The package asserts the following. A violation wraps assert.ErrBroken, and stops only this
// member.
//
//   - The log writer and the applier complete no more work than the loop has given them.
//   - An applied batch has a result for each command that was not withdrawn from it.
//   - The Core confirms reads in order, and skips none.
//   - At most one snapshot and one repair are staged at a time.
//   - FlushState runs only while a flush is requested.
//
// Tests and simulations also check that:
//
//   - the counters that limit the queue of proposals match its contents;
//   - the batches in flight have ascending sequence numbers.
//
// # Concurrency
//
//	goroutine    calls                          fed by
//	loop         Loop.RunOnce, Tick, Alarm      Inbox, the clock, new requests
//	log writer   Writer.Write, Written, Idle    Appends
//	applier      Applier.Apply, Applied         Applies
//	flusher      Member.FlushState              Environment.BeginFlush
//
// [Loop], [Writer] and [Applier] each belong to one goroutine, as does FlushState. The other
// methods of [Member] may be called at any time from any goroutine, unless noted otherwise.
//
// The loop holds proposals.copying during the step of the Core that starts new batches. That lock
// is taken before any other. Environment.BeginFlush is called with flushState.mu held. The
// package's other locks are leaf locks.
//
// The package has no goroutines or timers, and its only clock is Config.Now. Callers wait on a
// [Mailbox], and Loop.RunOnce returns the time at which to call Loop.Alarm.
//
// # Journal
//
// A Journal records a member's elections, votes, replaced entries, snapshots and configuration
// changes, for people who watch a cluster. These events are rare. For a message or an append that
// is none of them, it takes no lock and allocates nothing. It is kept in memory, and never affects
// the member.
package driver
