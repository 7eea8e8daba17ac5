// Package integrity finds corruption. A Monitor checks a member's own files, and repairs its
// database:
//
//	runScrubs    reads every file soon after the start, and then daily
//	runReports   logs corruption, and transfers leadership to a member that has none
//	runRepairs   rechecks read errors and, with autopilot, fetches a peer's database
//
// A repair is no membership change and needs no quorum, because every member's database holds only
// committed entries. docs/internals/decisions/0032-corruption.md explains the design.
//
// A Checker detects data inconsistency between members (invariant R30). It regularly compares their
// rolling hashes at the latest shared checkpoint and, if configured, the hashes of all keys. A
// member that differs from the majority gets a CORRUPT alarm. If there is no majority, the alarm
// applies to the whole cluster.
//
// It is stateless. Its Run method is a leader-only task, run in the caller's goroutine.
package integrity
