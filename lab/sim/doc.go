// Package sim is a deterministic simulator. It runs a whole Raft group in one goroutine, with
// simulated clocks, network and disks, injects faults, and checks the group's guarantees. The same
// seed reproduces the same run, event for event.
//
// # What is real and what is simulated
//
// Each simulated member runs the production event-loop code (package driver) with a real Raft log
// and a state machine from package statemachine, which is the production store or a small map, on a
// file system from package simdisk. The simulator replaces the scheduling of the member's
// goroutines. Each is woken as in production and runs after a random delay, so that any
// interleaving can occur:
//
//	network, clients ──> inbox ──> loop ──┬─ appends ──> log writer and its disk ─┐
//	                       ^              └─ applies ──> applier ─────────────────┤
//	                       └──────────────────────── completions ─────────────────┘
//
// Raft draws its election timeouts from crypto/rand.Reader, which a run replaces with a seeded
// source. A process can therefore execute only one run at a time.
//
// # A run
//
// The seed determines a profile: the number of members, the segment size, and the types and
// frequency of faults. Most runs enable only some fault types. Clients then issue requests for 30
// simulated seconds while faults are injected and, in half of the runs, operators change the
// membership. Finally, all faults are healed; every member must then serve a write and a read, and
// all members must converge to the same state. The invariants type checks the internal invariants
// after each step, and package history checks the clients' history at the end.
//
// One run in five has a witness, whose store is simulated as well (witness.go). Such a run ends
// with a timed failover (witnessdrill.go).
//
// # Mutants
//
// Package mutants patches deliberate bugs into the product and into the parts of a member that the
// simulator implements itself. It checks that a seed catches each, and passes without it.
//
// # Limitations
//
// The simulator does not run replica.Member's goroutines, the gRPC transport or the servers, which
// have their own tests. It never sleeps and never reads the real clock.
package sim
