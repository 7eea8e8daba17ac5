package host

import (
	"context"
	"errors"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/membership"
	"github.com/kvorum/kvorum/internal/raft/quorum"
	"github.com/kvorum/kvorum/replica"
)

// Peer describes a member of a group.
type Peer struct {
	// Name is the member's Config.ID.
	Name string `json:"name"`
	// ID is generated randomly at the member's first start. A replacement with the same name has a
	// different ID.
	ID MemberID `json:"id"`
	// Address is the host:port at which the member is reachable. It ends in ".invalid:0" while the
	// member is down and another member has taken its last address.
	Address string `json:"address"`
	// Learner is set for a non-voting member. Promote is set if it becomes a voter once it has
	// caught up.
	Learner bool `json:"-"`
	Promote bool `json:"promote,omitempty"`
}

// ErrNoSuchMember is returned, wrapped, for an unknown member name.
var ErrNoSuchMember = membership.ErrNoSuchMember

// ErrUnhealthy is returned, wrapped, by Remove and Demote if too few of the remaining voters
// respond to form a quorum. The group is unchanged.
var ErrUnhealthy = quorum.ErrUnhealthy

// Members returns this member's view of the group's members, sorted by ID. It is nil until the
// member has a group.
func (m *Member) Members() []Peer { return publicPeers(m.peers()) }

func (m *Member) peers() (all []hoststate.Peer) {
	if m.replicaOrNil() != nil {
		_, all = m.state.Peers()
	}
	return all
}

// nameOf returns the name of a member, or its ID if it has none, like a witness.
func (m *Member) nameOf(id replica.MemberID) string {
	for _, p := range m.peers() {
		if p.ID == id {
			return p.Name
		}
	}
	return id.String()
}

func publicPeers(all []hoststate.Peer) []Peer {
	if all == nil {
		return nil
	}
	out := make([]Peer, len(all))
	for i, p := range all {
		out[i] = Peer(p)
	}
	return out
}

// Add adds the member that is running at address, and waits until it is a voter. If a member with
// that name has lost its data directory, the new one replaces it. Add can be called on any member
// and is safe to retry. It waits for the new member until ctx is done, and for a quorum as Propose
// does. So do the other membership changes.
func (m *Member) Add(ctx context.Context, name, address string) error {
	id, err := m.add(ctx, 0, name, address, true)
	if err != nil {
		return err
	}
	return m.membership.AwaitVoter(ctx, id)
}

// AddLearner adds a member that replicates the log but does not vote.
func (m *Member) AddLearner(ctx context.Context, name, address string) error {
	_, err := m.add(ctx, 0, name, address, false)
	return err
}

// add adds the member at address to the group, or updates its entry; see membership.Manager.Add.
func (m *Member) add(
	ctx context.Context, ifIndex Index, name, address string, vote bool,
) (MemberID, error) {
	if err := hoststate.CheckAddress(address); err != nil {
		return 0, hoststate.BadChange("%w", err)
	}
	if _, err := m.awaitGroup(ctx); err != nil {
		return 0, err
	}
	return m.membership.Add(ctx, ifIndex, name, address, vote)
}

// Promote promotes a learner once it has caught up, and waits until it is a voter.
func (m *Member) Promote(ctx context.Context, name string) error {
	if _, err := m.awaitGroup(ctx); err != nil {
		return err
	}
	return m.membership.Promote(ctx, name)
}

// Demote turns a voter into a learner. It can fail with ErrUnhealthy.
func (m *Member) Demote(ctx context.Context, name string) error {
	if _, err := m.awaitGroup(ctx); err != nil {
		return err
	}
	return m.membership.Demote(ctx, name)
}

// Remove removes a member, which then stops with ErrRemoved. It can fail with ErrUnhealthy.
func (m *Member) Remove(ctx context.Context, name string) error {
	if _, err := m.awaitGroup(ctx); err != nil {
		return err
	}
	return m.membership.Remove(ctx, name)
}

// TransferLeadership transfers leadership to the named member, or to the most up-to-date one if
// name is empty, and waits for the transfer to complete. Only the leader accepts an empty name. The
// transfer is retried until ctx is done. It can be called with the context of Config.WhileLeader.
func (m *Member) TransferLeadership(ctx context.Context, name string) error {
	if _, err := m.awaitGroup(ctx); err != nil {
		return err
	}
	err := m.membership.TransferLeadership(ctx, name)
	// A transfer that succeeds cancels the context of Config.WhileLeader: this member steps down
	// before it learns who has won the election.
	interrupted := errors.Is(err, context.Canceled) && m.termOf(ctx) != 0 && !m.IsLeader()
	if interrupted && m.awaitSuccessor(name) {
		return nil
	}
	return err
}

// awaitSuccessor waits up to an election timeout for a new leader, and reports whether it is the
// named member, or any other member if name is empty.
func (m *Member) awaitSuccessor(name string) bool {
	ctx, cancel := context.WithTimeout(m.ctx, m.cfg.electionTimeout())
	defer cancel()
	for {
		changed := m.LeaderChanged()
		if leader, known := m.Leader(); known {
			return leader.Name == name || (name == "" && leader.ID != m.id)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}
