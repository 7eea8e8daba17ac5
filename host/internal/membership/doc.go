// Package membership adds, promotes, moves and removes the members of a running group.
//
// Each change is planned from a linearizable view of the members, and applies only if the
// configuration is still the same. Any member can therefore make changes, concurrently with others.
// The member table itself is replicated in package hoststate.
//
// The member runs Manager.Run in one goroutine, which starts at most one more for each learner.
package membership
