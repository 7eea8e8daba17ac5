// Package lifecycle decides what a starting member does. Servers, pods and the members of logical
// clusters all repeat the same three steps, until the member runs or has been refused:
//
//	observe   the data directory and the cluster  -> Facts
//	Decide    a pure function                     -> Plan
//	execute   resume, bootstrap, join, replace, retire, wait or refuse
//
// The protocols differ, so packages node and logical each observe and execute on their own. Neither
// deletes or replaces a member's files except through [Plan.Discard].
//
// # Invariants
//
//  1. Readable data is replaced only with proof that the cluster's history contains it. If a
//     quorum proves only that it has dismissed the member, the files are set aside.
//  2. No peer keeps a member with usable data from starting.
//  3. The member list of a quorum overrides the claims of all other peers.
//  4. Evidence of an earlier cluster prevents a bootstrap.
//  5. Files are discarded only once the cluster has accepted what takes their place.
//  6. A harmless start is never refused, and intact copies do not wait for each other.
//
// [Decide] asserts those that protect data, and refuses the start if its own plan breaks one.
//
// # Kubernetes
//
// A StatefulSet reads the Kubernetes StatefulSet that runs a cluster, to determine which members
// should exist. Pods and members are both named NAME-0, NAME-1 and so on. A pod whose ordinal is
// outside the replica range has been scaled down, and its member must leave the cluster.
//
// Each query is one GET request to the Kubernetes API with the pod's service account, which needs
// only the "get" permission on this object and on the second pod's volume claim. It modifies
// nothing.
//
// The package has no goroutines, and Decide has no clock.
// docs/internals/decisions/0028-startup-plan.md explains the design.
package lifecycle
