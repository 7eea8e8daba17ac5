package host

import (
	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica"
)

// A copy of a member's data directory looks like that member after a move. checkNotCopy and
// discovery.Tracker.Admit tell the two apart by whether the member still responds at its old
// address (invariant R64).

// ErrCopy is returned by Open, wrapped, for a copy of the data directory of a running member.
var ErrCopy = datadir.ErrCopy

// Conflicts returns the peers whose data has another history than this member's; see
// replica.Member.Conflicts. Each is also logged, and counted in kvorum_host_history_conflicts.
func (m *Member) Conflicts() []replica.Conflict {
	if r := m.replicaOrNil(); r != nil {
		return r.Conflicts()
	}
	return nil
}

// checkNotCopy keeps a member from starting while it is already running at its recorded address.
func (m *Member) checkNotCopy() error {
	p, _ := m.state.Members().Find(m.id)
	if m.state.Members().HasMoved(m.self()) && !hoststate.IsUnknownAddress(p.Address) &&
		m.client.RespondsAt(m.ctx, m.id, p.Address) {
		return m.dir.MarkCopy(p.Address, "")
	}
	return m.dir.CheckNotCopy("")
}
