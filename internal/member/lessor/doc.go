// Package lessor tracks lease expiry on the leader and forwards keep-alives from any member to the
// leader.
//
// The leases themselves are replicated state (packages lease and store). Each expiry is proposed
// with the term of the leader that decided it, so a deposed leader cannot expire leases.
//
// # Goroutines
//
//	Run          forwards batches of keep-alives to the leader, until its context is done
//	whileLeader  cancels one RPC to the leader if the leader changes; exits with the RPC
package lessor
