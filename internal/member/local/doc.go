// Package local is the core on which the services of a member are built. A Member has the member's
// identity, its Raft engine and its connections. It answers the questions that every service has:
// who is the leader, who are the members, and is a local read linearizable yet?
//
// It performs no authorization, has no goroutines, and gives no access to keys or leases.
package local
