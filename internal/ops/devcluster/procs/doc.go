// Package procs runs server processes on the local machine. It starts, stops, kills, pauses and
// restarts a [Member] of "kvorum up", or of a cluster in the system tests and benchmarks.
//
// Each running member has two goroutines: one copies its output and scans for the readiness line,
// and one waits for it to exit. Both have finished when Kill or Stop returns.
//
// Invariants: a process is signaled only through the handle that started it, and it exits when this
// process does, for whatever reason. This process never assigns the same port to two members.
//
// The package does not implement any client protocol.
package procs
