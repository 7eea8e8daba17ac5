// Package autopilot holds the decisions of --autopilot: when a member that has lost its data may be
// replaced, how large the quota is, and when history is compacted. Packages server and node carry
// them out. docs/internals/decisions/0023-autopilot.md explains the design.
//
// A member without usable data cannot authenticate as a member, so it never sends a request to the
// cluster. It waits on its peer address, and the other members poll that address:
//
//	running member                                waiting member
//	POST /autopilot  Poll{}                  -->
//	                                         <--  Request: name, reason, location of its files
//	Plan, then a conditional membership change
//	POST /autopilot  Poll{Grant or Refusal}  -->  keeps its files and joins under the new ID
//
// Only the process at a member's registered peer URL is ever polled. A second process with the same
// name, or a member that was removed, therefore cannot cause a replacement.
//
// The package has no state and starts no goroutines. Except for Locate, its functions do no I/O and
// do not read the clock, so the simulator runs them unchanged.
package autopilot
