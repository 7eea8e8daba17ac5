// Package etcdfollow runs a member of a live etcd 3.5 to 3.7 cluster during a rolling migration.
//
// The member speaks etcd's peer protocol (package etcdpeer) and keeps etcd's own files up to date
// (package etcddir), so etcd can start on its directory at any time. Kvorum's store is derived from
// the committed entries, by etcd's rules (package etcdapply).
//
//	follower of etcd <-> caretaker (leads while no etcd voter can) -> cutover -> replica.Member
//
// The protocol is in core, which does no I/O and which the package's simulation runs unchanged.
// Member adds the goroutines:
//
//	run             owns the core and appends to the WAL; ends at the cutover, a failure or Close
//	runApplier      applies entries and installs snapshots in the store
//	runCheckpoints  rewrites etcd's database from the store, and deletes old WAL files
//	prepare         creates the files for the cutover in advance
//	probe           one per peer at a time: finds out what the peer runs, and tests gRPC
//	sendSnapshot    one at a time, on a caretaker
//
// run starts the other goroutines and waits for them. The design is described in
// docs/internals/decisions/0021-rolling-migration.md.
package etcdfollow
