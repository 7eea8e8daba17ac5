// Package disk has the file operations that must be right after a crash or on a full disk. It
// starts no goroutines, and its functions are as safe for concurrent use as the file system.
//
// # Free space
//
// There is one rule for jobs that write in proportion to a database:
//
//	A job must leave as much disk space free as it writes, up to MaxReserveBytes.
//
// The reserve keeps the member running: its Raft log and its flushes do not check for space. It
// shrinks with the job, so that a small job still runs on a nearly full disk, where a compaction is
// the way to free space.
//
// A job calls CheckSpace with its estimate before it starts, and again as it writes. Other
// processes, and other members in this process, can take space at any time, so nothing is granted
// in advance. A job that is denied removes its incomplete output.
//
// Headroom has the thresholds for the writes of clients, which package space enforces.
//
// # Durability
//
// Replace and SyncDir change small files and directories atomically, so that the changes survive a
// power loss (invariant R4). ForPebble gives the same guarantee for a Pebble database's directory.
// Pin keeps a process from changing a volume that is mounted over its directory. Exists, Usage and
// Rereading keep a failed call from being taken for an answer.
//
// # Locks
//
// OpenLocked takes advisory file locks on Unix systems, without waiting for them.
//
// Closing a file is not enough to release its lock. Most locks belong to the open file description,
// which a new child process shares until it calls exec. If any goroutine starts a process, the lock
// could therefore outlive Close, and the next attempt to take it would fail. OpenLocked therefore
// unlocks a file before closing it, which takes effect for all processes.
//
// # Special files and paths
//
// NewTempFS returns a file system for large temporary data that cannot outlive the process, however
// it exits. The directory tree is in memory. The contents are in files below os.TempDir that are
// unlinked as soon as they are created. Nothing is durable.
//
// An UncachedReader reads files from the disk instead of the page cache, for a scrub. A cached copy
// would hide corruption on the disk, and a scrub through the cache would evict the data in use.
// Where direct I/O is not available, it uses ordinary reads. For a salvage, Readable reads around
// the pages that a disk has lost.
package disk
