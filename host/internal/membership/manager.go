package membership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/internal/raft/quorum"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// ErrNoSuchMember is documented as host.ErrNoSuchMember.
var ErrNoSuchMember = errors.New("no such member")

// State is the member's applied state; see storage.Machine.
type State interface {
	Position() group.Position
	Members() *hoststate.MemberTable
	Peers() (group.Index, []hoststate.Peer)
}

// Replica is the part of a replica.Member that a Manager uses.
type Replica interface {
	Read(context.Context) (group.Index, error)
	Reconfigure(context.Context, replica.Reconfiguration) (any, error)
	Leadership() core.Status
	Progress(context.Context) ([]core.Progress, error)
	TransferLeadership(context.Context, group.MemberID) error
}

// Addresses has the addresses at which members were last seen; see discovery.Tracker.
type Addresses interface {
	Learn(id group.MemberID, address string)
	Latest() map[group.MemberID]string
}

// Config has the parts of the member that a Manager uses.
type Config struct {
	Self      hoststate.Peer
	Group     uint64
	State     State
	Replica   Replica
	Addresses Addresses
	Client    *probe.Client
	Quorum    quorum.Checker
	Witness   *witnessctl.Controller
	// StoppedError returns the error for a call that the member's stop has interrupted.
	StoppedError func() error
	Logger       *slog.Logger
}

// Manager changes the members of a group. It is safe for concurrent use.
type Manager struct {
	ctx context.Context
	cfg Config
}

// NewManager returns the manager of a member that runs until ctx is done.
func NewManager(ctx context.Context, cfg Config) *Manager { return &Manager{ctx, cfg} }

// Change is one atomic change of the Raft configuration and the member table.
type Change struct {
	// Add become voters, Learn become learners, and Remove leave the group.
	Add, Learn, Remove []group.MemberID
	// Set are the new or updated rows of the member table.
	Set []hoststate.Peer
	// Force skips the check that a quorum of the remaining voters responds.
	Force bool
}

// Promote implements host.Member.Promote.
func (m *Manager) Promote(ctx context.Context, name string) error {
	var id group.MemberID
	err := m.change(ctx, func(b *hoststate.MemberTable, all []hoststate.Peer) (Change, error) {
		p, known := b.Named(name)
		if !known {
			return Change{}, fmt.Errorf("%w: %q", ErrNoSuchMember, name)
		}
		// The flag of a voter would never be cleared. Earlier releases may have set it.
		id, p.Promote = p.ID, hoststate.IsLearner(all, p.ID)
		return Change{Set: []hoststate.Peer{p}}, nil
	})
	if err != nil {
		return err
	}
	return m.AwaitVoter(ctx, id)
}

// Demote implements host.Member.Demote.
func (m *Manager) Demote(ctx context.Context, name string) error {
	return m.change(ctx, func(b *hoststate.MemberTable, _ []hoststate.Peer) (Change, error) {
		p, known := b.Named(name)
		if !known {
			return Change{}, fmt.Errorf("%w: %q", ErrNoSuchMember, name)
		}
		p.Promote = false
		return Change{Learn: []group.MemberID{p.ID}, Set: []hoststate.Peer{p}}, nil
	})
}

// Remove implements host.Member.Remove.
func (m *Manager) Remove(ctx context.Context, name string) error {
	var id group.MemberID
	err := m.change(ctx, func(b *hoststate.MemberTable, _ []hoststate.Peer) (Change, error) {
		p, known := b.Named(name)
		if !known {
			return Change{}, fmt.Errorf("%w: %q", ErrNoSuchMember, name)
		}
		id = p.ID
		return Change{Remove: []group.MemberID{id}}, nil
	})
	if id == m.cfg.Self.ID && errors.Is(err, replica.ErrRemoved) {
		return nil // the peers confirmed the removal before this member could apply it
	}
	return err
}

// TransferLeadership implements host.Member.TransferLeadership.
func (m *Manager) TransferLeadership(ctx context.Context, name string) error {
	if name == "" {
		return m.cfg.Replica.TransferLeadership(ctx, 0)
	}
	p, known := m.cfg.State.Members().Named(name)
	if !known || !m.cfg.State.Position().Config.IsVoter(p.ID) {
		if _, err := m.cfg.Replica.Read(ctx); err != nil { // this member's view may be stale
			return err
		}
		p, known = m.cfg.State.Members().Named(name)
	}
	if !known {
		return fmt.Errorf("%w: %q", ErrNoSuchMember, name)
	}
	if !m.cfg.State.Position().Config.IsVoter(p.ID) {
		return hoststate.BadChange("%q is a learner and cannot lead: promote it first", name)
	}
	return m.cfg.Replica.TransferLeadership(ctx, p.ID)
}

// Move commits new addresses. moved returns the updated rows of the given table, whose addresses it
// has verified. It is called again if another change comes first.
func (m *Manager) Move(
	ctx context.Context, moved func(*hoststate.MemberTable) []hoststate.Peer,
) error {
	return m.change(ctx, func(b *hoststate.MemberTable, _ []hoststate.Peer) (Change, error) {
		set := moved(b)
		if len(set) == 0 {
			return Change{}, errNoChange
		}
		return Change{Set: m.withDisplaced(b, set...)}, nil
	})
}

// withDisplaced returns set, followed by new entries for the other members whose addresses set
// takes. All must change at once, because no two members may have the same address. The caller has
// verified the addresses in set.
func (m *Manager) withDisplaced(b *hoststate.MemberTable, set ...hoststate.Peer) []hoststate.Peer {
	hasAddress := func(all []hoststate.Peer, address string) bool {
		return slices.ContainsFunc(all, func(p hoststate.Peer) bool { return p.Address == address })
	}
	next := b.With(hoststate.MemberChange{Set: set})
	for _, p := range next.Peers {
		if slices.Contains(set, p) || !hasAddress(set, p.Address) {
			continue
		}
		p.Address = hoststate.UnknownAddress(p.ID)
		if p.ID == m.cfg.Self.ID && !hasAddress(next.Peers, m.cfg.Self.Address) {
			p.Address = m.cfg.Self.Address
		}
		set = append(set, p)
	}
	return set
}

// errNoChange indicates that a change has already been made.
var errNoChange = errors.New("nothing to change")

// change calls plan with the current members and applies the change that it returns. If another
// change comes first, it calls plan again.
func (m *Manager) change(
	ctx context.Context, plan func(*hoststate.MemberTable, []hoststate.Peer) (Change, error),
) error {
	for {
		if _, err := m.cfg.Replica.Read(ctx); err != nil {
			return err
		}
		index, all := m.cfg.State.Peers()
		change, err := plan(m.cfg.State.Members(), all)
		if errors.Is(err, errNoChange) {
			return nil
		}
		if err != nil {
			return err
		}
		err = m.Reconfigure(ctx, index, change)
		if !errors.Is(err, replica.ErrConfigChanged) && !errors.Is(err, replica.ErrReconfiguring) {
			return err
		}
		if !wait.For(ctx, probe.PollInterval) {
			return err
		}
	}
}

// Reconfigure applies a change, provided that the configuration index is still index.
func (m *Manager) Reconfigure(ctx context.Context, index group.Index, c Change) (err error) {
	change := replica.Reconfiguration{If: index, Add: c.Add, Learn: c.Learn, Remove: c.Remove}
	if len(c.Set) > 0 {
		if change.Context, err = json.Marshal(hoststate.MemberChange{Set: c.Set}); err != nil {
			return err
		}
	}
	now := m.cfg.State.Position().Config
	if !c.Force {
		if err := m.cfg.Quorum.Check(ctx, now, witnessctl.Adjust(now, change)); err != nil {
			return err
		}
	}
	_, err = m.cfg.Witness.ChangeMembers(ctx, change, c.Force, m.cfg.Replica.Reconfigure)
	return err
}
