// Package shares keeps a flood of one Kubernetes resource from filling the database, or the memory
// for keys with a lease. It implements the space half of --kubernetes-shares; package admission has
// the half about time.
//
// A ledger follows the applied writes, and records which resources have grown recently. Near the
// quota, the rules give each write a limit, and a flood gets the lowest. The ledger and the rules
// have no clock and no I/O. A Guard connects them to a member, and compacts the history before it
// rejects a write.
//
// Like the quota itself, the shares are checked before a write is proposed. They add nothing to the
// Raft log, so members with different settings or releases still apply the same changes.
//
// Background tasks age the ledger, save it to a file and check it against the index. No write waits
// for them.
//
// # Attachment
//
// Attach observes the sizes of applied writes, gives package admission its Shares, and reports to
// package monitor.
//
// Elsewhere: package admission queues requests by resource, because it owns all queues. The flag,
// the findings and monitor.Resource are in the central tables of their kind.
package shares
