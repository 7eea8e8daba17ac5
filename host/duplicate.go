package host

import (
	"fmt"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/transport"
)

// A copy of a member's data directory looks like that member after a move. The checks in this file
// tell the two apart by whether the member still responds at its old address (invariant R64).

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
	p, _ := m.state.records().members().find(m.id)
	if m.hasMoved() && !isUnknownAddress(p.Address) && m.respondsAt(m.ctx, m.id, p.Address) {
		return m.dir.MarkCopy(p.Address)
	}
	return m.dir.CheckNotCopy()
}

// checkNotDuplicate rejects a peer at a new address while that member responds at the address at
// which this member is connected to it.
func (m *Member) checkNotDuplicate(g transport.Greeting) error {
	if g.Address == "" || !m.transport.PeerStatus(g.From).Active() {
		return nil
	}
	current := m.addresses.latest()[g.From]
	if current == g.Address || !m.advertises(m.ctx, g.From, current) {
		return nil
	}
	return fmt.Errorf("member %s is running at both %s and %s, so one of the two data directories "+
		"is a copy: stop the process that uses the copy", m.nameOf(g.From), current, g.Address)
}
