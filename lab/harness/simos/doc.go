// Package simos is a simulated operating system. It runs unchanged Go programs as processes inside
// one test, under virtual time. A seed decides the order of events.
//
// The programs use packages os, net, os/exec and os/signal as usual. An overlay of the standard
// library (see the directory overlay) sends the calls of each goroutine to its [Process]. A system
// call that is not simulated ends the run, so nothing reaches the real machine unnoticed.
//
// Mounting a file system creates a [Machine] with that disk. A process runs on the machine whose
// mount point appears in its arguments, and otherwise on its parent's. As on one real host, all
// processes see all mounts and addresses.
//
// # Concurrency
//
// One goroutine runs at a time, until it blocks. The package therefore has no locks.
//
// # Limitations
//
// Computing takes no time and no memory, and all clocks agree. There are no
// permission checks or name servers. The processes share the variables of packages.
package simos
