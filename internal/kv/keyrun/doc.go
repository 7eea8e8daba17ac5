// Package keyrun stores the changes of a range of revisions, sorted by key, as an immutable run in
// Pebble. The disk index of package mvcc is a list of runs.
//
// # Structure
//
// A run lists the changes of each key newest first. It is divided into pages, and consecutive pages
// form a section:
//
//	directory   always in memory     the last key and the totals of each section
//	section     in memory if it fits the same for each of its pages, and a Bloom filter
//	page        in the block cache   the changes, with prefix-compressed keys
//
// A search therefore needs one section and one page, and the next ones if it ends between two
// pages. If the run lacks a key, the filter usually saves Iterator.Find the read of a page.
//
// Each change has a weight: 1 if it creates its key, -1 if it deletes it, and otherwise 0. The
// number of keys in a range is the sum of the weights in all runs. Pages and sections have totals,
// so counting costs two searches per run, however large the range is.
//
// Each page, each section and the directory is one Pebble value, called a record. Their keys ascend
// in the order in which a Writer produces them:
//
//	+--------+--------+-----------+--------+--------+-----------+-----+-----------+
//	| page 0 | page 1 | section 0 | page 2 | page 3 | section 1 | ... | directory |
//	+--------+--------+-----------+--------+--------+-----------+-----+-----------+
//
// Pebble thus provides checksums, caching, snapshots and crash consistency, but never has to sort
// or rewrite the records. recordkey.go has the layout of the keys. block.go, change.go, span.go,
// section.go and run.go have those of the values.
//
// # Crash safety
//
// Writing a run takes many batches, and none is synced. A crash keeps a prefix of the batches that
// were committed to the database. A run is therefore in one of three states:
//
//   - Unfinished: some pages and sections exist, but no directory. Open returns ErrMissing, and the
//     run can only be deleted.
//   - Complete: the directory exists. It is the last record of the last batch, so all other records
//     exist too.
//   - Visible: the owner's list of runs, the header of mvcc's disk index, has its ID. The owner
//     adds the ID only in a batch after the last one of the Writer, so a visible run is complete.
//
// A merge writes a new run under a new ID, and does not modify its inputs. One batch then replaces
// the inputs with the output in the header, and deletes the inputs. If a crash loses that batch,
// the old header and all inputs are intact. If the batch survives, so does the whole output. After
// a restart, the owner deletes each run that List returns and the header lacks, before it uses
// that ID again.
//
// # Invariants
//
//   - Order: changes ascend by key, and those of one key descend by revision. Revisions are
//     positive.
//   - Continuity: a change has Replaces set exactly if the previous change of its key is a put.
//     The weights of a key in all runs therefore add up to 1 if it exists, and otherwise to 0.
//   - A compaction drops changes, but preserves the total weight of each key.
//   - No page is empty. The changes of one key in one revision are in the same page.
//   - The latest change of a key is in the section whose filter has the key.
//   - The inputs of a merge have disjoint, ascending ranges of revisions.
//
// A caller that breaks an invariant gets assert.ErrBroken. Continuity and the ranges are checked
// only after assert.Enable. A stored run that cannot be decoded, or that a merge finds out of
// order, is corruption: the error wraps ErrMalformed, and the owner can rebuild the index.
//
// # Concurrency
//
// The package starts no goroutines and has no locks. A Run is safe for concurrent use: only its
// cache of sections changes, through atomic operations. An Iterator, a Writer and the result of
// Merge each belong to one goroutine at a time.
package keyrun
