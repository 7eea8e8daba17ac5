// Command etcd is a minimal counter on etcd-io/raft, for a comparison of sizes. That library has no
// disk storage and no transport, so unlike its neighbors, this program has neither.
package main
