// Package procs runs clusters of server processes on the local machine: Kvorum, etcd, or any
// other program. It starts, stops, kills, pauses and restarts members,
// optionally with different flags. Each member uses loopback addresses and its own data directory.
//
// The package is used by "kvorum up", by the system tests and benchmarks, and for fault injection.
// A [Cluster] configures several members together; a [Member] can also be used alone.
//
// Each running member has two goroutines: one copies its output and scans for the readiness line,
// and one waits for it to exit. Both have finished when Kill or Stop returns.
//
// Invariants: a process is signaled only through the handle that started it, and it exits when this
// process does, for whatever reason. This process never assigns the same port to two members.
//
// The package does not implement any client protocol.
package procs
