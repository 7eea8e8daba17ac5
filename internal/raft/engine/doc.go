// Package engine defines what a server requires of a Raft implementation. The usual engine is a
// replica.Member with its transport. A member of an etcd cluster has another engine until the
// cutover, and the server's request path treats both alike. The few operations that differ are in
// Etcd.
package engine
