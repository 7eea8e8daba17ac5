// Package archive implements continuous backup and point-in-time recovery for a replicated group.
// It stores base snapshots and every committed entry in a directory or an object store, from which
// the state at any recorded moment can be restored.
//
// A [Recorder] runs in each member's process and reads applied entries from the member's own Raft
// log, so writes never wait for it. While the store is unavailable, the Raft log retains entries up
// to a limit. Entries and snapshots are opaque bytes to this package. The application may attach an
// increasing number to each state, called its label; Kvorum uses the revision.
//
// # Runs and histories
//
// A run is everything that one recorder writes until another takes over. A recorder claims a run by
// creating an object that must not yet exist. The claim names the run's first entry, and anything
// that an earlier run writes at or after that index is ignored. This fences off a deposed leader
// that is still writing.
//
//	run 1   base ─ log ─ log ─ log ┐
//	run 2                          └ log ─ base ─ log    continues run 1
//	run 3   base ─ log                                   after a gap or a restore
//
// Runs that continue one another form a [History]. Besides base snapshots and log objects, each run
// has a claim object and an end object, which records its progress. A base snapshot consists of
// parts and a manifest, the object named "whole". Log objects contain marks, which map entries to
// labels and wall-clock times. An application may add an index of its own; see [IndexObject].
// docs/internals/formats/archive.md specifies the format.
//
// # Goroutines
//
// Restore prefetches objects in goroutines and waits for them. OpenDirectory may leave a goroutine
// blocked on an unresponsive file system.
//
// Recorder.Follow and Recorder.Record run on the caller's goroutines. Record starts one goroutine
// for each base snapshot that it uploads, and one each for the integrity check, for retention and
// for deleting merged logs. It waits for all of them before returning. RecordAndTest adds one for
// restore tests.
package archive
