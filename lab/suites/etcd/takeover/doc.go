// Package takeover tests in-place migration from etcd. It kills all three members of a real etcd
// cluster under load and starts Kvorum with the same flags and data directories.
//
// After each cycle, the new cluster must have every write that etcd acknowledged, at the
// acknowledged revision, as well as the leases, users and roles. All members must have the same
// keys. A watch that starts before the kill must see each later revision exactly once.
//
//	go test . -v -timeout 60m -args -cycles=50
//
// TestDifferential sends random requests, many of which fail, to etcd 3.5, 3.6 and 3.7, kills it,
// and compares what Kvorum migrates with what etcd recovers from a copy:
//
//	go test . -v -timeout 60m -run Differential -args -seed=1 -migrations=500
package takeover
