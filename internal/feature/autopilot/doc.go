// Package autopilot implements --autopilot: it replaces members that have lost their data, sets the
// quota, and compacts the history. A Pilot runs on each member.
// docs/internals/decisions/0023-autopilot.md explains the design. In a logical cluster, a Pilot is
// limited to a Scope.
//
// A member without usable data cannot authenticate as a member, so it never sends a request to the
// cluster. It waits on its peer address, and the other members poll that address:
//
//	running member                                waiting member
//	POST /autopilot  Poll{}                  -->
//	                                         <--  RepairRequest: name, reason, location
//	Plan, then a conditional membership change
//	POST /autopilot  Poll{Grant or Refusal}  -->  keeps its files and joins under the new ID
//
// Only the process at a member's registered peer URL is ever polled. A second process with the same
// name, or a member that was removed, therefore cannot cause a replacement.
//
// The decisions are in replace.go and space.go. They have no state, do no I/O and do not read the
// clock, so the simulator runs them unchanged.
//
// # Attachment
//
// Attach, or Scoped in a logical cluster, becomes the space.Policy, enables the automatic repair of
// the database, and answers polls on the peer port.
//
// Elsewhere: a process that waits without usable data has no member, so packages lifecycle and node
// decide and serve its side. The messages are in package bootstrap, because such a process and
// "kvorum recover" also use them to detect an earlier cluster. The journal and the automatic quota
// are replicated state in package store.
package autopilot
