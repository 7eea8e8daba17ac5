// Package diskspace has the one rule for jobs that write in proportion to a database:
//
//	A job must leave as much disk space free as it writes, up to MaxReserveBytes.
//
// The reserve keeps the member running: its Raft log and its flushes do not check for space. It
// shrinks with the job, so that a small job still runs on a nearly full disk, where a compaction is
// the way to free space.
//
// A job calls Check with its estimate before it starts, and again as it writes. Other processes,
// and other members in this process, can take space at any time, so nothing is granted in advance.
// A job that is denied removes its incomplete output.
//
// Headroom has the thresholds for the writes of clients, which package space enforces.
//
// The package has no state and starts no goroutines.
package diskspace
