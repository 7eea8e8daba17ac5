// Package agent is the part of "kvorum up" that runs inside each of its members. It reports the
// member's Raft events, and cuts or slows its links to the other members, which needs no
// privileges and no change of their addresses. It is inactive in any other member.
//
// One goroutine serves the connection to kvorum up, and up to two per slow connection delay its
// writes and reads.
package agent
