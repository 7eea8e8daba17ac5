// Package migration replaces etcd with Kvorum, on a running cluster or a stopped one.
// docs/internals/decisions/0021-rolling-migration.md explains the design.
//
//	preflight*.go  whether a member may be migrated, or rolled back
//	migrate.go     the conversion of a data directory; import.go converts a snapshot
//	follower*.go   the member that follows a live etcd cluster until the cutover
//	migrator.go    the part of a running member that completes the migration
//	etcdpeer       etcd's peer protocol
//	etcddir        etcd's data directory
//	etcdapply      the outcome of a log entry in each etcd release
//
// # Checks
//
// "kvorum migrate check" and a starting member collect Facts in different ways, and pass them to
// Facts.Check. Every problem fails the command, which runs before etcd stops. A starting member
// refuses if it could harm etcd or its own data, and otherwise logs a warning. Most problems
// therefore stop it only while another member runs etcd. Without such a member, Kvorum need not
// agree with a running etcd, and the remedy often requires one.
//
// # Conversion
//
// The cluster continues with the same members, entries, terms, votes, revisions and leases. etcd's
// database holds the state as of some log entry. Each later entry keeps its index and term, and
// records the outcome that etcd's rules give it. Raft then reconciles the members' logs, as it does
// after any crash:
//
//	etcd     database at 900 | log ... 898 899 900 901 902 903
//	Kvorum   database at 900 | log                 901 902 903
//
// Members can start from different entries; see store.Store.AwaitsHashReset for the consequences.
// The conversion never changes the data in etcd's files. Retire and Rollback move them, and Forget
// deletes them.
//
// # Rolling migration
//
// Target.PrepareFollower creates only the database, and a Cutover creates the Raft log later. In
// between, a Follower speaks the peer protocol of etcd 3.5 to 3.7 and keeps etcd's own files up to
// date, so etcd can start on its directory at any time. It proposes only what etcd can apply.
//
//	follower of etcd <-> caretaker (leads while no etcd voter can) -> cutover -> replica.Member
//
// The protocol is in followerCore, which does no I/O and which the package's simulation runs
// unchanged. An Engine hides the cutover from the member's services. Afterward, the Migrator
// retires etcd's files and records the completion. The cluster keeps the rules of the etcd release
// that it came from (release.go). They also apply to members that join later, so every member has a
// Migrator.
//
// # Goroutines
//
// They exist only while a migration is incomplete. Follower.run starts the five below it, and waits
// for them.
//
//	Engine.Run      opens the replica at the cutover
//	Migrator.run    waits until the migration is complete across the cluster
//	Follower.run    owns the core and appends to the WAL; ends at the cutover, a failure or Close
//	runApplier      applies entries and installs snapshots in the store
//	runCheckpoints  rewrites etcd's database from the store, and deletes old WAL files
//	prepare         creates the files for the cutover in advance
//	probe           one per peer at a time: finds out what the peer runs, and tests gRPC
//	sendSnapshot    one at a time, on a caretaker
//
// # Attachment
//
// Package node calls PrepareDataDir, and then passes Attach to member.Open. Attach provides the
// engine, wraps the peer port's HTTP handler, and gives the authorizer, the snapshots and the
// upgrades the rules of the former etcd release.
//
// Elsewhere: the services call engine.Engine.Etcd for the few operations that differ in an etcd
// cluster, because the engine changes while they run. The mark of a migrated database is replicated
// state in package store. Package restore converts a database to etcd's snapshot format, which
// every member serves. The commands are in package migratecmd.
package migration
