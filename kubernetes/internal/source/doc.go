// Package source reads the past of a key-value store: a running Kvorum with its archive, a running
// etcd back to its last compaction, or a snapshot file of either. It never writes, and does not
// interpret the values.
package source
