package host

import "github.com/kvorum/kvorum/host/internal/hoststate"

// ErrDiverged is returned, wrapped, if members applied the same commands with different effects.
// Members compare a hash of each command's result, of whether it was rejected, and of the writes to
// its Batch. Error messages are not compared. See also StateHasher and Config.SkipDivergenceCheck.
//
// A member that differs from a majority of the voters stops with this error, also after a restart.
// While the voters differ and no majority agrees, they keep replicating and accept membership
// changes, but Propose, Read and Query return this error.
var ErrDiverged = hoststate.ErrDiverged

// StateHasher is an optional interface for a StateMachine. The host cannot see what Apply changes
// in memory, so without this interface it detects divergence only once a result differs.
type StateHasher interface {
	// StateHash returns a hash of the state. It is called up to twice per second and blocks Apply,
	// so maintain the hash incrementally if the state is large.
	//
	// Equal states must have equal hashes, regardless of map iteration order, in all programs that
	// support the given application version. A state machine without this method has the hash 0,
	// so a program that adds the method must return 0 for the earlier versions.
	StateHash(version uint64) uint64
}

// Divergence returns an error that wraps ErrDiverged if this member's results or writes differ
// from those of other voters, and nil otherwise. The error names the first command that differed,
// if a peer still has a record of it.
func (m *Member) Divergence() error {
	if m.replicaOrNil() == nil {
		return nil
	}
	return m.divergence.Err()
}

// stateHashOf returns the StateHash method of a StateMachine or an Engine, or nil.
func stateHashOf(app any) func(uint64) uint64 {
	if h, ok := app.(StateHasher); ok {
		return h.StateHash
	}
	return nil
}
