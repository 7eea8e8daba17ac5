// Package maintenance serves the operations on a member's database as a whole: alarms, hashes,
// defragmentation, repairs, snapshots, downgrades, and the inspection of the Raft log. Every
// exported method that takes a context authorizes its caller.
//
// A Service has one leader-only task, which compares the members' hashes; see package integrity.
package maintenance
