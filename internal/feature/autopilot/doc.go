// Package autopilot implements --autopilot: it replaces members that have lost their data, sets the
// quota, and compacts the history. A Pilot runs on each member. Package node has the side of a
// process that waits without usable data, and therefore has no member.
// docs/internals/decisions/0023-autopilot.md explains the design.
// In a logical cluster, a Pilot is limited to a Scope.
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
// The decisions are in replace.go, space.go and proof.go. They have no state, do no I/O and do not
// read the clock, so the simulator runs them unchanged.
package autopilot
