// Package voting has the rules and names for voters and witnesses that members and clients share.
// It imports nothing, so that a client does not link the Raft implementation.
package voting
