// Package historyindex keeps what compactions discard in the archive, sorted by key, so that a read
// of the past costs what it returns.
//
// A key's value at an old revision is either still its value at the compaction revision, and then
// the store has it, or a compaction has discarded it. The store and the discarded versions together
// are therefore the whole history, and keys that were never overwritten cost nothing:
//
//	                    From        To = From       To = the store's compaction revision
//	revisions  ----------+---------------+---------------+--------------->
//	index                | head, parts   | head, parts   |
//	                     | times         | times | times |
//	store      . . . . . the versions that are current at To, and all later ones
//
// [Write] adds the objects of one compaction. [Open] follows them backward from the store's
// compaction revision, as far as none is missing. The index is derived data. What it lacks, the
// caller reads by replaying the archive. docs/internals/formats/archive.md specifies the format.
//
// The package starts no goroutines, except temporary ones that fetch objects.
package historyindex
