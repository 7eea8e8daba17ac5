// Package discovery tracks the addresses of a group's members, committed or not, and passes them to
// the Raft transport.
//
// A member can restart at any address. The group settles in three steps:
//
//  1. A member that is not connected to a peer probes all addresses that it can find.
//  2. The handshake of each Raft connection has the caller's address, so one reachable side is
//     enough to connect both directions.
//  3. Once there is a quorum, a member that has reached a peer at a new address commits it.
//
// The member runs Tracker.Run in one goroutine, which starts up to two more.
package discovery
