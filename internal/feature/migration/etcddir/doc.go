// Package etcddir reads and writes the data directory of an etcd 3.5 to 3.7 member: the write-ahead
// log (WAL) and the database that matches it. record.go has the WAL's framing, and
// docs/internals/formats/etcd-data-directory.md the rules of a migration.
//
//	DIR/member/snap/db                                       the database; see etcdsnap
//	DIR/member/snap/0000000000004e21.snap.db                 a received, uninstalled snapshot
//	DIR/member/snap/0000000000000002-0000000000002710.snap   the v2 store at one entry
//	DIR/member/wal/0000000000000001-0000000000002710.wal     a WAL segment
//
// Directory only reads. It determines the members as etcd does, and reports data that a migration
// would lose.
//
// Writer keeps the directory up to date during a rolling migration. Invariant: etcd can start on
// the directory after a power loss at any moment, and finds every entry and vote that was synced.
//
// Every length, checksum and number is validated before use. As in etcd, a WAL with a torn write at
// its end is read up to that point. Corruption anywhere else is an error that names the file and
// the offset.
//
// The package starts no goroutines and never reads the clock.
package etcddir
