// Package statemachine provides the state machines that a simulated group replicates, behind one
// interface: an in-memory map that replica.InMemory persists, and the production store.
//
// A Driver opens a Machine on a member's disk, encodes client operations as commands, and decodes
// their results into operations of package history. The same operations have the same results on
// both machines.
//
// The package starts no goroutines and reads no clock. However, the store's engine removes files in
// the background, at times that the seed does not control. RemovedInBackground and InBackground
// identify those disk operations.
//
// The package neither generates requests nor checks their results.
package statemachine
