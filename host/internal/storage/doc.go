// Package storage stores an application's state together with the host's (package hoststate), and
// presents both to the replica as one state machine. There are three kinds of Machine:
//
//	Memory       a snapshot file of a state in memory   host.InMemory
//	Disk         a Pebble database                      host.OnDisk
//	EngineState  the application's own database         host.OnEngine
//
// Each stores the application's data, the host's records and the position in one atomic write, so a
// crash leaves a prefix of the Raft log applied. A halted state stores nothing more. A snapshot
// replaces the state only after it has been received completely and verified.
//
// A goroutine removes each replaced database after its last reader, and Close waits for it.
// docs/internals/formats/host.md specifies the files.
package storage
