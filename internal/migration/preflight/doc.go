// Package preflight decides whether a member may be migrated from etcd, or rolled back.
//
// "kvorum migrate check" and a starting member collect Facts in different ways, and pass them to
// the same function, Facts.Check. Every problem fails the command, which runs before etcd stops.
//
// A starting member refuses if it could harm etcd or its own data, and otherwise logs a warning.
// Most problems therefore stop it only while another member runs etcd. Without such a member,
// Kvorum need not agree with a running etcd, and the remedy often requires one.
package preflight
