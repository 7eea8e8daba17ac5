// Package witness stores the record of a witness: the tie-breaking voter of a group with two or
// four members. The record is a few bytes in an S3-compatible bucket or a shared directory, and
// changes only by compare-and-swap. Package replica defines its content.
//
// Provider.Create tests a location and creates a record, once. Nothing else creates one, so a
// deleted record or an unmounted directory is an error and not a new witness. See
// docs/internals/formats/witness.md for the layout.
//
// Operations on a directory run on their own goroutines, because a network file system can block
// indefinitely. Such a goroutine ends when its system call returns; maxPending limits their number.
package witness
