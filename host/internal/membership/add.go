package membership

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// Add adds the member at address to the group, or updates its entry. The address must be valid. A
// new member is a learner, and Run promotes it if vote is set. If ifIndex is not 0 and the
// configuration has another index, Add returns replica.ErrConfigChanged.
func (m *Manager) Add(
	ctx context.Context, ifIndex group.Index, name, address string, vote bool,
) (group.MemberID, error) {
	there, err := m.waitForHello(ctx, address)
	if err != nil {
		return 0, err
	}
	switch id := group.MemberID(there.GetId()); {
	case name != there.GetName():
		return 0, hoststate.BadChange("the member at %s is named %q, not %q", address,
			there.GetName(), name)
	case there.GetCluster() != 0 && there.GetCluster() != m.cfg.Group:
		return 0, hoststate.BadChange("%q belongs to another group: to move it to this one, "+
			"stop it and delete its data directory", name)
	default:
		m.cfg.Addresses.Learn(id, address) // the commit may need that member's vote
		p := hoststate.Peer{Name: name, ID: id, Address: address, Promote: vote}
		if err := m.addKnown(ctx, ifIndex, p); err != nil {
			return id, err
		}
		// The leader invites only learners. A voter without a group is a founder that started late.
		if _, all := m.cfg.State.Peers(); there.GetCluster() == 0 && !hoststate.IsLearner(all, id) {
			return id, m.invite(p, all)
		}
		return id, nil
	}
}

// waitForHello calls Hello at address until it gets a response or ctx is done.
func (m *Manager) waitForHello(
	ctx context.Context, address string,
) (there *hostpb.HelloResponse, err error) {
	for {
		try, cancel := context.WithTimeout(ctx, probe.CallTimeout)
		err = m.cfg.Client.Call(probe.At(address), func(c hostpb.HostClient) (err error) {
			there, err = c.Hello(try, &hostpb.HelloRequest{})
			return err
		})
		cancel()
		switch code := status.Code(err); {
		case err == nil:
			return there, nil
		case m.ctx.Err() != nil:
			return nil, m.cfg.StoppedError()
		case code == codes.Unimplemented:
			return nil, hoststate.BadChange("the server at %s is not a group member: it does "+
				"not implement kvorum.host.v1.Host", address)
		}
		if !wait.For(ctx, probe.PollInterval) {
			return nil, hoststate.BadChange("no response from %s: start the member before "+
				"adding it (%s)", address, status.Convert(err).Message())
		}
	}
}

// addKnown adds or updates the entry of a member whose ID is known.
func (m *Manager) addKnown(ctx context.Context, ifIndex group.Index, p hoststate.Peer) error {
	for {
		replaced := false
		err := m.change(ctx, func(
			b *hoststate.MemberTable, all []hoststate.Peer,
		) (Change, error) {
			replaced = false
			if index, _ := m.cfg.State.Peers(); ifIndex != 0 && index != ifIndex {
				return Change{}, replica.ErrConfigChanged
			}
			if slices.Contains(b.Removed, p.ID) {
				return Change{}, hoststate.BadChange("%q was removed from the group: "+
					"to add it again, stop it and delete its data directory", p.Name)
			}
			if now, known := b.Find(p.ID); known {
				next := p
				next.Promote = p.Promote && hoststate.IsLearner(all, p.ID)
				if now.Address == next.Address && now.Promote == next.Promote {
					return Change{}, errNoChange
				}
				return Change{Set: m.withDisplaced(b, next)}, nil
			}
			if old, taken := b.Named(p.Name); taken {
				// The member lost its data directory, so its old ID can never return. Replace the
				// old entry, unless that member is still running.
				if m.cfg.Client.RespondsAt(ctx, old.ID, m.cfg.Addresses.Latest()[old.ID]) {
					return Change{}, hoststate.BadChange("a member named %q is "+
						"already running at %s: choose a different name (--raft_id)",
						p.Name, old.Address)
				}
				replaced = true
				return Change{Remove: []group.MemberID{old.ID}}, nil
			}
			return Change{Learn: []group.MemberID{p.ID}, Set: m.withDisplaced(b, p)}, nil
		})
		if err != nil || !replaced {
			return err
		}
		ifIndex = 0 // the removal met the condition, so complete the replacement
	}
}

// AwaitVoter waits until a member is a voter.
func (m *Manager) AwaitVoter(ctx context.Context, id group.MemberID) error {
	for {
		_, all := m.cfg.State.Peers()
		i := slices.IndexFunc(all, func(p hoststate.Peer) bool { return p.ID == id })
		switch {
		case i < 0:
			return fmt.Errorf("member %s was removed before it became a voter", id)
		case !all[i].Learner:
			return nil
		case m.ctx.Err() != nil:
			return m.cfg.StoppedError()
		}
		if !wait.For(ctx, probe.PollInterval) {
			return fmt.Errorf("%q was added but is not a voter yet; it is promoted once it has "+
				"caught up: %w", all[i].Name, context.Cause(ctx))
		}
	}
}
