// Package etcdmigrate converts the data directory of an etcd member in place into the Raft log and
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
// the Raft log later. Package etcdfollow runs the member in between.
//
// Target.Import creates a new cluster from an etcd snapshot file instead. Snapshot converts in the
// other direction, from a Kvorum database to etcd's snapshot format.
//
// The package never changes the data in etcd's files. Retire and Rollback move them, and Forget
// deletes them.
package etcdmigrate
