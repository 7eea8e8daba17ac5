// Package preflight decides whether a member may be migrated from etcd, or rolled back.
//
// "kvorum migrate check" and a starting member collect Facts in different ways, and pass them to
// the same function, Facts.Check. The command therefore fails exactly if the member would refuse to
// start.
//
// Most problems block only a rolling migration, in which another member still runs etcd. Without
// such a member they are warnings: Kvorum then need not agree with a running etcd, and their remedy
// often requires one.
package preflight
