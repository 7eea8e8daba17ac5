// Package simdisk implements a simulated disk: an in-memory vfs.FS that tracks which bytes and
// directory entries would survive a power loss.
//
// # Durability
//
// A file is a sequence of 512-byte sectors. A write marks the sectors that it touches as dirty, and
// Sync makes the file's dirty sectors and its length durable. Directory operations (create, link,
// rename, remove, mkdir) are queued in one list, in order, and Sync on a directory makes that
// directory's operations durable. As in POSIX, syncing a file does not make its name durable.
//
//	sector    0        1        2        3
//	data     |synced  |synced  |dirty   |dirty | <- length as the program sees it
//	durable  |synced  |synced  |before  |        <- contents at the last Sync
//	                            ^ kept per dirty sector, only below the durable length
//
// Crash returns the file system as the next boot could find it. Each dirty sector and each pending
// directory operation is kept or lost according to the caller's seeded source, in an order that
// does not depend on map iteration, so one seed gives one outcome. A write that spans sectors can
// therefore be torn at a 512-byte boundary, but a single sector is never torn. A file's length can
// survive without its contents, which then read as zeros.
//
// # Faults
//
// A Hook is called before each operation and can allow it, fail it, or report success without
// performing it (ErrLie). As on Linux, a failed Sync leaves the dirty sectors readable, but no
// later Sync writes them, so a program that retries a failed fsync and trusts the result loses data
// here too. SetLimit limits the disk's size, and FlipBit corrupts a file.
//
// # Concurrency
//
// An FS and its files are safe for concurrent use; a single lock guards everything. The package
// starts no goroutines, reads no clock (every modification time is zero) and touches no real files.
//
// # Limitations
//
// Only one before-image is kept per sector, so of several unsynced writes to a sector, only the
// last can survive. There are no permissions and no symbolic links. Operations take no time; the
// simulator's scheduler models disk stalls.
package simdisk
