// Package index finds the revisions of a key, and lists and counts the keys of a range. It is
// derived from the records, and belongs to one member.
//
// # Parts
//
// A View has up to three parts, each with the changes of a range of revisions:
//
//	0                         Disk.Horizon       Frozen.Horizon        Meta.Revision
//	|-------|-------|-------|-------|------------------|---------------------|
//	  runs in Pebble, oldest first      frozen layer         active layer
//
// An index that fits into memory has only the active layer. A read of one key takes the newest part
// that has a change of it. A Cursor merges all parts for a range. A count adds their weights: each
// change weighs 1 if it creates its key, -1 if it deletes it, and otherwise 0.
//
// A Layer consists of copy-on-write B+ trees of entries. A copy takes constant time and is a
// consistent view, so long scans need no lock. Package keyrun has the format of the runs.
//
// The package also has the value Cache, because the values belong to entries, and the queues of
// obsolete revisions (Garbage and the disk queue), which list what a compaction drops.
//
// # Invariants
//
//   - An Entry is immutable once its writer has committed, except for its cached value.
//   - The parts cover consecutive ranges of revisions, and no transaction spans two of them.
//   - In a layer, a key either exists or is deleted, and its revisions ascend; see Layer.Check.
//   - The weights of all parts add up to the number of existing keys, in every range.
//   - A value stays in memory until Pebble has it.
//   - A disk index that is malformed results in ErrCorruptIndex, not in a failed assertion.
//
// # Concurrency
//
// The Cache has its own locks. A View has none: its owner excludes readers while it changes that
// View, or gives them a copy. View.Build and MatchList.ReadRecords start goroutines and wait for
// them. The goroutines of one ReadRecords call share a mutex, which serializes its callback.
//
// The package does not decide when a layer is frozen or runs are merged; see package mvcc.
package index
