// Package journal records a member's elections, votes, replaced entries, snapshots and
// configuration changes, for people who watch a cluster.
//
// These events are rare. For a message or an append that is none of them, the journal takes no lock
// and allocates nothing. It is kept in memory, and never affects the member. It starts no
// goroutines.
package journal
