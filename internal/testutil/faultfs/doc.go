// Package faultfs provides file systems that fail in tests.
//
// A Cutter is an in-memory file system for crash-consistency tests. Before each write operation, it
// runs a check on the states that a power failure could leave. The code under test continues
// undisturbed, so one run covers every crash point.
//
// The package starts no goroutines. A check runs in the goroutine of the operation and blocks other
// write operations.
//
// EachReadFault fails each read of a procedure in turn. It finds code that takes a file that it
// could not read for absent or present, and acts on that after the error has passed.
package faultfs
