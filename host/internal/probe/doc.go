// Package probe calls other members by address, on temporary connections to their gRPC port. Unlike
// the Raft transport, it needs no group, so a member uses it to find out who runs where: before it
// joins, adds a member, accepts a new address or recovers.
//
// The package keeps no state, and each call waits for the goroutines that it starts.
package probe
