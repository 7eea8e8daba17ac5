// Package search times every RPC and option of etcd's API on one member of each system.
//
// A Shape gives the numbers of keys, revisions, watchers, leases, users and connections. Run
// populates both members accordingly, and sends them the requests of operations.txt. The members
// alternate after every round of requests, so the machine's drift affects both alike. They also
// stay in the same state, so each member's responses are checked against the other's.
//
// A goroutine reads each open stream. All goroutines and processes have exited when Run returns.
package search
