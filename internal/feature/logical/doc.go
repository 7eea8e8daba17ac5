// Package logical runs logical clusters: ordinary clusters whose members share a process with a
// member of another cluster, the root. Each member of the root is a machine, identified by its
// name. docs/internals/decisions/0026-logical-clusters.md explains the design.
//
// The root's catalog holds an [Entry] for each logical cluster, with the machines on which it
// should run. Each [Machine] keeps a copy of every entry on disk, and a runner that brings its own
// part in line with the entry: the client port, and a member if the entry lists the machine.
//
//	creating --> active <--> deleted --> purged
//	    |                                  ^
//	    +----------------------------------+
//
// The holders of a cluster are the machines that may have its data: those that the entry lists, and
// during a move the former ones. A deleted cluster is kept until it is purged, unless an operator
// gives up its data.
//
// # Decisions
//
// The decisions are functions without I/O. The parts observe their inputs, and execute the results.
//
//	step.go        what a machine does with its member; steer.go has the steps of a running one
//	succession.go  whether a member is bootstrapped, or makes way for a new one
//	activate.go    the activation or rollback of a new cluster
//	retention.go   when the data of a deleted cluster is erased
//	merge.go       what the catalog takes from a machine's newer entry, with divergence.go
//	survivor.go    whether a recovery or a deletion from another root ends a history
//	janitor.go     the next version of an entry: moves, copies and the purge
//	removal.go     whether the root may remove a machine
//
// # Parts
//
// assemble.go connects them. Each owns its state, and none refers to the Machine.
//
//	roster             the root's members, their addresses, and surveys of them
//	catalog            the machine's copy of the entries, and every change of them
//	service, creation  the requests of operators
//	janitor            the changes that no request waits for
//	renamer            a change of the machine's name
//	runnerSet, runner  the local members, which share resources
//	router             client connections, which gate admits or forwarder passes on
//	hosted             the responses to other machines
//	Monitor            status and health; Readiness and RemovalGuard use the same surveys
//
// # Invariants
//
// checkChange, checkMerge and the other callers of violated assert those that one machine can
// observe.
//
//   - A member is bootstrapped only while a quorum of the root confirms that its cluster is being
//     created, and clients are admitted only afterward. Any later member joins as a learner.
//   - A member's files are deleted only if its own cluster has removed it and provably has its
//     data, or if the entry is purged after this machine saw it being created or deleted. The
//     absence of an entry deletes nothing.
//   - No operation depends on its request once the catalog has recorded it. The janitor and the
//     runners complete it, or roll it back.
//   - Of two copies of an entry, the one with the higher version wins. Machines therefore repair a
//     catalog that was restored from a backup. But a recovery or deletion in another root ends no
//     cluster that may have a quorum, a returning cluster takes no other one's name or port, and
//     a fork undoes no update, move or deletion.
//   - A server name or client certificate that has selected a logical cluster does not reach the
//     root, unless an operator releases it.
//
// # Goroutines
//
// All of them exit on Machine.Close.
//
//	runCatalog   follows the catalog, and runs the janitor while this machine leads the root
//	runner.run   one per entry, until it is purged
//	scrubber     one per copy of a deleted cluster
//	consult      one per peer URL, until the root is ready
//	runPeerPort  one per peer listener; accepts forwarded connections
//	forward      two per connection that is forwarded to another machine
//
// # Attachment
//
// Package node opens a Machine before the root's member, and passes Machine.RootFeature to that
// member. It opens the member of each logical cluster with the member.Policy of memberConfig, and
// with the features that a Wiring describes. The core sees only that policy.
//
// Elsewhere: the catalog is replicated state in package store, because every member of the root
// must apply it. Package health assesses the clusters with the other findings. Package
// maintenance serves their snapshots, because the root's Snapshot call selects a cluster. Package
// recovery restores them offline, and the commands are in packages admincmd and clusterops.
package logical
