// Package uncached reads files from the disk instead of the page cache, for a scrub. A cached copy
// would hide corruption on the disk, and a scrub through the cache would evict the data in use.
// Where direct I/O is not available, the package uses ordinary reads. For a salvage, it also reads
// around the pages that a disk has lost.
package uncached
