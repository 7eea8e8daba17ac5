// Package mvcc implements the multi-version key-value store. Every write transaction creates a new
// revision, and each revision can be read until it is compacted.
//
// # Parts
//
//	internal/record   the stored format: one Pebble record for each change, metadata and summaries
//	internal/index    the index of the keys, in memory and on disk, and the value cache
//	internal/read     ranges, watches, hashes and listings, and the planner
//
// This package owns the locks, and everything that changes those parts:
//
//	Open         builds the index from the disk index and the records after its horizon
//	Writer       adds the changes of transactions to the index, and their records to a batch
//	Prune        removes compacted revisions from the index, and then from Pebble
//	Spill        moves a large index to disk, and merges its runs
//	Summarize    repeats large records without their values, so that Open reads less
//
// It also has Sizes, the only read that needs both the index and the queues of obsolete revisions.
//
// Callers import only this package; api.go lists what they use of the others.
//
// # Compaction
//
// Compact only updates metadata: older revisions become unreadable and stop counting toward the
// logical size. Prune later removes them in small steps. After a restart, Open finds any revisions
// that have not been pruned. As a result, compaction does not delay writes, and the logical size,
// which the quota depends on, is the same on every member at the same index. A caller that needs
// the compacted revisions keeps them as a Discarded.
//
// # Crash safety
//
// A crash leaves a prefix of the committed batches, and the Raft log repeats the later writes.
// Pebble provides that prefix: the store opens it without a write-ahead log, no batch is split
// between memtables, and memtables are flushed whole and oldest first. The store's tests
// TestStateIsAPrefixAfterACrash and TestCrashAtEachOperation check that.
//
// An ingested SSTable could become durable before earlier batches, so nothing may be ingested into
// a database that has a State. The store ingests a snapshot only into a new database.
//
// Each kind of work commits its batches in an order of which every prefix is valid:
//
//   - A Writer has one batch for its records, the metadata and the caller's records (invariant R1).
//   - Prune deletes a tombstone only after the revisions that it hides; see removal.finish.
//   - Spill lists a run in the header only after all of its pages; see merge.go and freeze.go.
//   - A summary changes in the same batch as the records that it lists; see deleteRemoved.
//
// # Invariants
//
//   - The revision and the compaction revision never decrease.
//   - The logical size is the size of the existing keys plus that of the uncompacted garbage.
//   - Only revisions up to the compaction revision are pruned. With a disk index, only revisions up
//     to its horizon are.
//   - Neither writing a layer nor merging runs changes the number of existing keys.
//   - Background work changes no result of a read, no hash and no logical size.
//
// invariants.go asserts the first three, and writeFrozen and finishMerge check the fourth. For the
// last, tests compare with an index in memory.
//
// # Concurrency
//
// One goroutine writes, between Begin and Commit, and any number of goroutines read. Readers wait
// for the writer, unless it was started with BeginLong, in which case they see the previous state.
// Prune excludes the writer while it changes the index. It deletes from Pebble concurrently with
// readers and the writer, because those revisions are no longer readable. The locks of a State are
// acquired in the order spilling, pruning, mu.
//
// The package starts no goroutines except temporary ones in Open and in long ranges, never reads
// the clock and uses no randomness. The store decides when the background work runs. Leases, quotas
// and the validation of requests are also the store's.
package mvcc
