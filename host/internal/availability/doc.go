// Package availability moves clients away from a member that has no leader or does not apply
// committed entries.
//
// The member runs Monitor.Run in one goroutine.
package availability
