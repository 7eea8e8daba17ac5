// Package bootstrap finds the cluster of a member that has no data yet. It discovers peer
// addresses, probes them over HTTP, and returns either the initial members of a new cluster or this
// member's slot in a running one.
//
// The package owns the bootstrap record (the file BOOTSTRAP in the data directory), the GET
// /bootstrap endpoint that a waiting member serves on its peer address, and the discovery sources:
// a static list, DNS address records and SRV records.
//
// Expect forms exactly one cluster from a given number of members, without a leader or an external
// service. Each member goes through three states:
//
//	probing  It probes all addresses periodically and publishes the set of members it sees.
//	agreed   Once all addresses respond, it sees exactly the expected number of members, and
//	         all of them publish the same set, it writes that set to disk and publishes its
//	         agreement. It never agrees to a different set.
//	started  Once all members of the set have agreed, or one of them is already running in
//	         that cluster, it starts.
//
// A set becomes a cluster only when all its members have agreed, so two overlapping clusters would
// require a member to agree twice. The record on disk prevents that across restarts. A member that
// has not agreed to any set and finds a running cluster joins it.
//
// Each probe runs in a goroutine that exits before the round of probes returns.
//
// The package does not change membership, open a store or use Raft. The caller adds a joining
// member to the cluster.
package bootstrap
