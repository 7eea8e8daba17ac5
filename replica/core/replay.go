package core

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/replica/group"
)

// NewReplay returns an applier that replays previously committed entries into a state machine
// outside of any group, as in a restore.
func NewReplay(state group.StateMachine) *Applier {
	a := &Applier{state: state}
	pos := state.Position()
	a.pos.Store(&pos)
	return a
}

// Replay applies committed entries, which must directly follow the state machine's position.
func (a *Applier) Replay(entries []*raftpb.Entry) error {
	_, err := a.Apply([]Apply{{&raftpb.Message{Entries: entries}}})
	return err
}

// applyThrough applies the entries of the log up to the index last.
func (a *Applier) applyThrough(log Log, last uint64) error {
	for at := uint64(a.Position().Index) + 1; at <= last; at = uint64(a.Position().Index) + 1 {
		entries, err := log.Entries(at, last+1, scanBytes)
		if err != nil {
			return fmt.Errorf("failed to read entries from index %d: %w", at, err)
		}
		if err := a.Replay(entries); err != nil {
			return err
		}
	}
	return nil
}
