// Package migration replaces etcd with Kvorum, on a running cluster or a stopped one.
//
//	etcdpeer     etcd's peer protocol
//	etcddir      etcd's data directory
//	etcdapply    the outcome of a log entry in each etcd release
//	etcdmigrate  conversion of a data directory or a snapshot, and the rollback
//	etcdfollow   the member that follows a live etcd cluster until the cutover
//
// Package internal/feature/migration connects these to a running member.
// The design is described in docs/internals/decisions/0021-rolling-migration.md.
//
// Package migration runs a member of a live etcd 3.5 to 3.7 cluster during a rolling migration.
//
// The member speaks etcd's peer protocol (package etcdpeer) and keeps etcd's own files up to date
// (package etcddir), so etcd can start on its directory at any time. Kvorum's store is derived from
// the committed entries, by etcd's rules (package etcdapply).
//
//	follower of etcd <-> caretaker (leads while no etcd voter can) -> cutover -> replica.Member
//
// The protocol is in core, which does no I/O and which the package's simulation runs unchanged.
// Follower adds the goroutines:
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
//
// Package migration converts the data directory of an etcd member in place into the Raft log and
// database of a Kvorum member. The cluster continues with the same members, entries, terms, votes,
// revisions and leases.
//
// etcd's database holds the state as of some log entry. Each later entry keeps its index and term,
// and records the outcome that etcd's rules give it (see etcdapply). Raft then reconciles the
// members' logs, as it does after any crash:
//
//	etcd     database at 900 | log ... 898 899 900 901 902 903
//	Kvorum   database at 900 | log                 901 902 903
//
// Members can start from different entries; see store.Store.AwaitsHashReset for the consequences.
//
// In a rolling migration, Target.PrepareFollower creates only the database, and a Cutover creates
// the Raft log later. Package migration runs the member in between.
//
// Target.Import creates a new cluster from an etcd snapshot file instead. Snapshot converts in the
// other direction, from a Kvorum database to etcd's snapshot format.
//
// The package never changes the data in etcd's files. Retire and Rollback move them, and Forget
// deletes them.
//
// Package migration decides whether a member may be migrated from etcd, or rolled back.
//
// "kvorum migrate check" and a starting member collect Facts in different ways, and pass them to
// the same function, Facts.Check. Every problem fails the command, which runs before etcd stops.
//
// A starting member refuses if it could harm etcd or its own data, and otherwise logs a warning.
// Most problems therefore stop it only while another member runs etcd. Without such a member,
// Kvorum need not agree with a running etcd, and the remedy often requires one.
//
// Package migration is the component that takes a running member through a migration from etcd. The
// file formats, etcd's peer protocol and the follower itself are in internal/feature/migration.
//
// A member that starts on an etcd directory, or joins an etcd cluster, runs an Follower
// until the cutover, and then opens its replica on the same store. An Engine hides that switch from
// the server (engine.go). Until the cutover, the member proposes only what etcd can apply
// (request.go, leader.go), and uses etcd's peer protocol for leases and promotions (peers.go,
// handler.go).
//
// After the cutover, the Migrator retires etcd's files and records the completion (migrator.go).
// The cluster keeps the rules of the etcd release that it came from (release.go). These rules also
// apply to members that join later, so every member has a Migrator.
//
// A Migrator has two goroutines, and only while a migration is incomplete: Engine.Run and
// Migrator.run.
package migration
