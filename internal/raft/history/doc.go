// Package history identifies the history of a Raft log, so that two histories are never taken for
// one (invariants R60 to R62).
//
// Raft assumes that a term and an index identify an entry. That holds only while every member ID
// names one disk, and no disk goes back. A cluster that is installed again, copied or reverted
// reuses both numbers for other entries. Each leader therefore draws a random ID for its term. A
// [History] lists the terms of a log with those IDs:
//
//	              term 2, ID 7c     term 4, ID 19
//	member a   [--- 2 .. 54 ---][--- 55 .. 60 ---]        committed: 60
//	member b   [--- 2 ................... 155 ---]        committed: 155
//
// Here, b has committed entry 155 in term 2, and the leader of term 4 lacks it. No single run of
// Raft produces both logs, so they conflict, and a and b exchange no Raft messages.
//
// Knowledge can be partial, because a History has a limited length, and older releases draw no IDs.
// Every comparison therefore requires evidence: two histories may neither conflict nor provably
// contain one another.
//
// A [Tracker] maintains a member's History and screens its messages. The package has no goroutines,
// files or clocks. docs/internals/decisions/0024-history-identity.md explains the design.
package history
