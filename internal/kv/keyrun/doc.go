// Package keyrun stores the changes of a range of revisions, sorted by key, as an immutable run in
// Pebble. The disk index of package mvcc is a list of runs.
//
// A run lists the changes of each key newest first. It is divided into pages, and consecutive pages
// form a section:
//
//	directory   always in memory     the last key and the totals of each section
//	section     in memory if it fits the same for each of its pages, and a Bloom filter
//	page        in the block cache   the changes, with prefix-compressed keys
//
// A search therefore reads at most one section and one page, and usually neither if the run lacks
// the key.
//
// Each change has a weight: 1 if it creates its key, -1 if it deletes it, and otherwise 0. The
// number of keys in a range is the sum of the weights in all runs. Pages and sections have totals,
// so counting costs two searches per run, however large the range is.
//
// Pages are Pebble values whose keys ascend as they are written. Pebble thus provides checksums,
// caching, snapshots and crash consistency, but never has to sort or rewrite them. Runs are merged
// by writing a new one; see Merge.
package keyrun
