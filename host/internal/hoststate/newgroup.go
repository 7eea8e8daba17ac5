package hoststate

import (
	"encoding/json"
	"slices"

	"github.com/kvorum/kvorum/host/internal/session"
)

// maxAncestors bounds the chain of restores that a group remembers.
const maxAncestors = 16

// NewGroup describes the successor of a group. It is the payload of a kindNewGroup command.
type NewGroup struct {
	ID, From uint64 // the new and the old group
	Member   Peer
	// KeepSessions lets clients retry the calls that were in flight when the old group stopped.
	KeepSessions bool
}

// Command returns the command that turns a state into the first state of g.
func (g NewGroup) Command() ([]byte, error) {
	payload, err := json.Marshal(g)
	return append([]byte{kindNewGroup}, payload...), err
}

// applyNewGroup executes a kindNewGroup command.
func (s *State) applyNewGroup(payload []byte) session.Reply {
	var g NewGroup
	if err := json.Unmarshal(payload, &g); err != nil {
		return session.Reply{Err: err}
	}
	s.sessions.MoveToGroup(g.ID, g.KeepSessions, s.changed)
	if s.Versions().Level >= EffectsLevel {
		s.events.restart(uint64(s.entry.index), s.changed)
	}
	if f := *s.features(); f.Checkpoint != nil { // the old voters will never report
		f.Checkpoint = nil
		s.setFeatures(f)
	}
	next := *s.Members()
	next.Peers, next.Removed, next.Witness = []Peer{g.Member}, nil, nil
	if g.From != 0 {
		groups := append(slices.Clone(next.RestoredFrom), g.From)
		next.RestoredFrom = groups[max(0, len(groups)-maxAncestors):]
	}
	if s.changed != nil {
		s.changed.Set(membersKey, next.encode())
	}
	s.setMembers(&next)
	return session.Reply{}
}
