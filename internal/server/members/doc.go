// Package members serves the requests that change who is in a cluster and who leads it: etcd's
// Cluster service, replacements, the witness and leadership transfers. It authorizes and audits
// them, and package membership decides whether a change is safe.
//
// A Service has two leader-only tasks: one completes the changes that have begun, and one removes
// decommissioned members.
package members
