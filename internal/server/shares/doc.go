// Package shares keeps one Kubernetes resource from filling the database. It implements the space
// half of --kubernetes-shares; package admission has the half about time.
//
// A Guard finds the key prefixes of API servers, and measures the current keys and the history of
// each resource. Near the quota, it rejects the writes of the resources that hold the most, so that
// the NOSPACE alarm is never reached. limits.go has that decision, deletion.go its exception for
// the steps of a deletion, and compaction.go the conditions for discarding history instead.
//
// Like the quota itself, the shares are checked before a write is proposed. They add nothing to the
// Raft log, so members with different settings or releases still apply the same changes.
//
// The only goroutine repeats the measurement.
package shares
