// Package divergence is a member's side of divergence detection. It proposes checkpoints and this
// member's hashes, reports a mismatch, and marks the data directory of a member that has stopped
// because of one.
//
// The comparison itself is replicated; see hoststate.Checkpoint. The member runs Monitor.Run in one
// goroutine.
package divergence
