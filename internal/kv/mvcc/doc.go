// Package mvcc implements the multi-version key-value store. Every write transaction creates a new
// revision, and each revision can be read until it is compacted.
//
// # On disk
//
// Each retained change is one Pebble record, keyed by 'r' and the revision. Writes therefore arrive
// in key order, and the LSM tree has nothing to sort. Metadata (the current revision, the
// compaction revision, the logical size and the rolling hash) is stored under the prefix 'm'. All
// changes of one Writer go into one Pebble batch, together with the caller's own records
// (invariant R1). See record.go for the encoding.
//
// If the values are large, Summarize repeats the records without their values under the prefix 'k'.
// Open then reads those summaries instead of the records; see summary.go.
//
// # In memory
//
//	live      a sorted index of the existing keys with their metadata, and with their
//	          values if those are small and were used recently
//	dead      keys whose latest revision is a tombstone, until it is compacted
//	garbage   revisions in the order in which compactions can drop them
//
// An index entry is immutable once its Writer has committed; a later write replaces it. A
// copy-on-write copy of the trees, which takes constant time, is thus a consistent view, and long
// scans need no lock. Point reads and short ranges hold a read lock while they search the index,
// and read from Pebble after releasing it.
//
// # Large indexes
//
// An index that outgrows its share of memory moves to disk, and then has these parts, each with the
// changes of a range of revisions:
//
//	active layer   the trees above, for the latest changes
//	frozen layer   the previous trees, while Spill writes them to disk
//	runs           the changes up to the horizon, with small values; see package keyrun
//
// A read of one key takes the newest part that has a change of it. A cursor merges all parts for a
// range, and a count adds their weights. Open reads only the records after the horizon.
//
// # Compaction
//
// Compact only updates metadata: older revisions become unreadable and stop counting toward the
// logical size. Prune later removes them in small steps, first from the index and then, in revision
// order, from Pebble. After a restart, Open finds any revisions that have not been pruned. As a
// result, compaction does not delay writes, and the logical size, which the quota depends on, is
// the same on every member at the same index.
//
// # Concurrency
//
// One goroutine writes, between Begin and Commit, and any number of goroutines read. Readers wait
// for the writer, unless it was started with BeginLong, in which case they see the previous state.
// Prune excludes the writer while it changes the index. It deletes from Pebble concurrently with
// readers and the writer, because those revisions are no longer readable. The package starts no
// goroutines except temporary ones in Open and in long ranges, never reads the clock and uses
// no randomness.
package mvcc
