// Package etcdsnap reads and writes etcd snapshot files, which are bbolt databases.
// Maintenance.Snapshot sends this format, etcdutl reads it, and an etcd member uses it for its
// database. page.go has the layout, and docs/internals/formats/etcd-snapshot.md Kvorum's additions.
//
// # Writing
//
// The file is a B+ tree. Its first two pages give the location of the root and the number of pages,
// but the tree can only be built from the leaves up. Writing therefore takes two passes: Prepare
// counts the pages, and Stream generates them again and sends them in file order. Regardless of the
// size of the database, each pass holds only a few batches and pages in memory, and writes nothing
// to disk. The input must be a consistent view that does not change between the passes.
//
// # Reading
//
// Reader reads the file page by page and treats it as untrusted. It validates every page number,
// count and length before use, requires keys to be in ascending order, and includes the offset in
// its errors. It never writes.
//
// The package never reads the clock. Its only goroutines compute the SHA-256 of a snapshot.
package etcdsnap
