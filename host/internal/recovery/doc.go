// Package recovery turns the state of an old group into the first state of a new one, from a
// backup, from an archive, or from the data of a member that has lost its quorum. The new group has
// its own ID, so members of the old group cannot replicate with it.
//
// A Job runs before the member's replica starts. It records its progress in the identity file, so a
// partial result is never served. It fails if the old group can still make progress, and a
// SuccessorCheck stops the members of that group if they return later.
//
// Each call waits for the goroutines that it starts.
package recovery
