package host

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/internal/raft/witnessctl"
	"github.com/kvorum/kvorum/internal/util/retry"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
)

const (
	// pollInterval is how often the leader checks for members to invite or promote, and how often
	// callers that wait for a membership change poll.
	pollInterval = 100 * time.Millisecond
	// peerCallTimeout is the timeout of a short RPC to another member.
	peerCallTimeout = 3 * time.Second
	// maxJoinBackoff is the maximum delay between join attempts.
	maxJoinBackoff = time.Second
)

// ErrNoSuchMember is returned, wrapped, for an unknown member name.
var ErrNoSuchMember = errors.New("no such member")

// Add adds the member that is running at address, and waits until it is a voter. If a member with
// that name has lost its data directory, the new one replaces it. Add can be called on any member
// and is safe to retry.
func (m *Member) Add(ctx context.Context, name, address string) error {
	id, err := m.add(ctx, name, address, true)
	if err != nil {
		return err
	}
	return m.awaitVoter(ctx, id)
}

// AddLearner adds a member that replicates the log but does not vote.
func (m *Member) AddLearner(ctx context.Context, name, address string) error {
	_, err := m.add(ctx, name, address, false)
	return err
}

// Promote promotes a learner once it has caught up, and waits until it is a voter.
func (m *Member) Promote(ctx context.Context, name string) error {
	var id MemberID
	err := m.change(ctx, func(b *memberTable, _ []Peer) (replica.Reconfiguration, []Peer, error) {
		p, known := b.named(name)
		if !known {
			return replica.Reconfiguration{}, nil, fmt.Errorf("%w: %q", ErrNoSuchMember, name)
		}
		id, p.Promote = p.ID, true
		return replica.Reconfiguration{}, []Peer{p}, nil
	})
	if err != nil {
		return err
	}
	return m.awaitVoter(ctx, id)
}

// Demote turns a voter into a learner.
func (m *Member) Demote(ctx context.Context, name string) error {
	return m.change(ctx, func(b *memberTable, _ []Peer) (replica.Reconfiguration, []Peer, error) {
		p, known := b.named(name)
		if !known {
			return replica.Reconfiguration{}, nil, fmt.Errorf("%w: %q", ErrNoSuchMember, name)
		}
		p.Promote = false
		return replica.Reconfiguration{Learn: []MemberID{p.ID}}, []Peer{p}, nil
	})
}

// Remove removes a member, which then stops with ErrRemoved.
func (m *Member) Remove(ctx context.Context, name string) error {
	var id MemberID
	err := m.change(ctx, func(b *memberTable, _ []Peer) (replica.Reconfiguration, []Peer, error) {
		p, known := b.named(name)
		if !known {
			return replica.Reconfiguration{}, nil, fmt.Errorf("%w: %q", ErrNoSuchMember, name)
		}
		id = p.ID
		return replica.Reconfiguration{Remove: []MemberID{id}}, nil, nil
	})
	if id == m.id && errors.Is(err, ErrRemoved) {
		return nil // the peers confirmed the removal before this member could apply it
	}
	return err
}

// TransferLeadership transfers leadership to the named member, or to the most up-to-date one if
// name is empty, and waits for the transfer to complete. Only the leader accepts an empty name. The
// transfer is retried until ctx is done.
func (m *Member) TransferLeadership(ctx context.Context, name string) error {
	r, err := m.await(ctx)
	if err != nil {
		return err
	}
	if name == "" {
		return r.TransferLeadership(ctx, 0)
	}
	p, known := m.state.records().members().named(name)
	if !known || !m.state.Position().Config.IsVoter(p.ID) {
		if _, err := r.Read(ctx); err != nil { // this member's view may be stale
			return err
		}
		p, known = m.state.records().members().named(name)
	}
	if !known {
		return fmt.Errorf("%w: %q", ErrNoSuchMember, name)
	}
	if !m.state.Position().Config.IsVoter(p.ID) {
		return badChange("%q is a learner and cannot lead: promote it first", name)
	}
	return r.TransferLeadership(ctx, p.ID)
}

// add adds the member at address to the group, or updates its entry.
func (m *Member) add(
	ctx context.Context, name, address string, vote bool,
) (MemberID, error) {
	if err := checkAddress(address); err != nil {
		return 0, badChange("%w", err)
	}
	if _, err := m.await(ctx); err != nil {
		return 0, err
	}
	there, err := m.waitForHello(ctx, address)
	if err != nil {
		return 0, err
	}
	switch id := MemberID(there.GetId()); {
	case name != there.GetName():
		return 0, badChange("the member at %s is named %q, not %q", address, there.GetName(), name)
	case there.GetCluster() != 0 && there.GetCluster() != m.identity.Cluster:
		return 0, badChange("%q belongs to another group: to move it to this one, stop it and "+
			"delete its data directory", name)
	default:
		m.addresses.learn(id, address) // the commit may need that member's vote
		p := Peer{Name: name, ID: id, Address: address, Promote: vote}
		if err := m.addKnown(ctx, p); err != nil {
			return id, err
		}
		// The leader invites only learners. A voter without a group is a founder that started late.
		if _, all := m.table(); there.GetCluster() == 0 && !isLearner(all, id) {
			return id, m.invite(p, all)
		}
		return id, nil
	}
}

// addKnown adds or updates the entry of a member whose ID is known.
func (m *Member) addKnown(ctx context.Context, p Peer) error {
	for {
		replaced := false
		err := m.change(ctx, func(b *memberTable, all []Peer) (replica.Reconfiguration, []Peer,
			error) {
			replaced = false
			if slices.Contains(b.Removed, p.ID) {
				return replica.Reconfiguration{}, nil, badChange("%q was removed from the group: "+
					"to add it again, stop it and delete its data directory", p.Name)
			}
			if now, known := b.find(p.ID); known {
				next := p
				next.Promote = p.Promote && isLearner(all, p.ID)
				if now.Address == next.Address && now.Promote == next.Promote {
					return replica.Reconfiguration{}, nil, errNoChange
				}
				return replica.Reconfiguration{}, m.withDisplaced(b, next), nil
			}
			if old, taken := b.named(p.Name); taken {
				// The member lost its data directory, so its old ID can never return. Replace the
				// old entry, unless that member is still running.
				if m.respondsAt(ctx, old.ID, m.addresses.latest()[old.ID]) {
					return replica.Reconfiguration{}, nil, badChange("a member named %q is "+
						"already running at %s: choose a different name (--raft_id)",
						p.Name, old.Address)
				}
				replaced = true
				return replica.Reconfiguration{Remove: []MemberID{old.ID}}, nil, nil
			}
			return replica.Reconfiguration{Learn: []MemberID{p.ID}}, m.withDisplaced(b, p), nil
		})
		if err != nil || !replaced {
			return err
		}
	}
}

func isLearner(all []Peer, id MemberID) bool {
	return slices.ContainsFunc(all, func(p Peer) bool { return p.ID == id && p.Learner })
}

// errNoChange indicates that a change has already been made.
var errNoChange = errors.New("nothing to change")

// change calls plan with the current members and applies the change that it returns. If another
// change comes first, it calls plan again.
func (m *Member) change(
	ctx context.Context, plan func(*memberTable, []Peer) (replica.Reconfiguration, []Peer, error),
) error {
	r, err := m.await(ctx)
	if err != nil {
		return err
	}
	for {
		if _, err := r.Read(ctx); err != nil {
			return err
		}
		index, all := m.table()
		change, set, err := plan(m.state.records().members(), all)
		if errors.Is(err, errNoChange) {
			return nil
		}
		if err != nil {
			return err
		}
		err = m.reconfigure(ctx, index, change, set)
		if !errors.Is(err, replica.ErrConfigChanged) && !errors.Is(err, replica.ErrReconfiguring) {
			return err
		}
		if !retry.For(ctx, pollInterval) {
			return err
		}
	}
}

// reconfigure applies a configuration change and updates the entries in set, provided that the
// configuration index is still index.
func (m *Member) reconfigure(
	ctx context.Context, index Index, change replica.Reconfiguration, set []Peer,
) error {
	r, err := m.await(ctx)
	if err != nil {
		return err
	}
	if len(set) > 0 {
		if change.Context, err = json.Marshal(memberChange{Set: set}); err != nil {
			return err
		}
	}
	change.If = index
	_, err = r.Reconfigure(ctx, witnessctl.Adjust(m.state.Position().Config, change))
	return err
}

// awaitVoter waits until a member is a voter.
func (m *Member) awaitVoter(ctx context.Context, id MemberID) error {
	for {
		_, all := m.table()
		i := slices.IndexFunc(all, func(p Peer) bool { return p.ID == id })
		switch {
		case i < 0:
			return fmt.Errorf("member %s was removed before it became a voter", id)
		case !all[i].Learner:
			return nil
		case m.ctx.Err() != nil:
			return m.stoppedError(nil)
		}
		if !retry.For(ctx, pollInterval) {
			return fmt.Errorf("%q was added but is not a voter yet; it is promoted once it has "+
				"caught up: %w", all[i].Name, context.Cause(ctx))
		}
	}
}

// runLearnerManager runs while this member is the leader. It invites learners that are not
// responding yet, and promotes those marked for promotion once they have caught up.
func (m *Member) runLearnerManager() {
	defer m.running.Done()
	var busy sync.Map // learners for which manageLearner is running; a dead one takes seconds
	for retry.For(m.ctx, pollInterval) {
		if m.replica.Leadership().Role != replica.Leader {
			continue
		}
		_, all := m.table()
		if !slices.ContainsFunc(all, func(p Peer) bool { return p.Learner }) {
			continue
		}
		progress, err := m.replica.Progress(m.ctx)
		if err != nil || progress == nil {
			continue
		}
		for _, p := range all {
			if !p.Learner {
				continue
			}
			if _, running := busy.LoadOrStore(p.ID, true); !running {
				m.running.Go(func() {
					defer busy.Delete(p.ID)
					m.manageLearner(p, all, progress)
				})
			}
		}
	}
}

func (m *Member) manageLearner(p Peer, all []Peer, progress []core.Progress) {
	i := slices.IndexFunc(progress, func(at core.Progress) bool { return at.Member == p.ID })
	switch {
	case i >= 0 && !progress[i].Active: // it may have stopped before it saved an earlier invitation
		if err := m.invite(p, all); err != nil {
			m.cfg.Logger.Debug("failed to invite new member; retrying", "name", p.Name,
				"address", p.Address, "error", err)
		}
	case p.Promote && core.CaughtUp(progress, m.id, p.ID):
		err := m.change(m.ctx, func(b *memberTable, now []Peer) (replica.Reconfiguration, []Peer,
			error) {
			next, known := b.find(p.ID)
			if !known || !next.Promote || !isLearner(now, p.ID) {
				return replica.Reconfiguration{}, nil, errNoChange
			}
			next.Promote = false
			return replica.Reconfiguration{Add: []MemberID{p.ID}}, []Peer{next}, nil
		})
		if err == nil {
			m.cfg.Logger.Info("promoted learner to voter", "name", p.Name, "address", p.Address)
		}
	}
}

func (m *Member) invite(p Peer, all []Peer) error {
	ctx, cancel := context.WithTimeout(m.ctx, peerCallTimeout)
	defer cancel()
	return m.call(ctx, p.Address, func(c hostpb.HostClient) error {
		_, err := c.Invite(ctx, &hostpb.InviteRequest{
			Cluster: m.identity.Cluster, Id: uint64(p.ID), Members: peersToProto(all),
		})
		return err
	})
}

// accept joins the group that sent the invitation.
func (m *Member) accept(req *hostpb.InviteRequest) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.ctx.Err() != nil:
		return status.Error(codes.Unavailable, "this member is shutting down")
	case MemberID(req.GetId()) != m.id:
		return status.Errorf(codes.FailedPrecondition, "this is member %s, not %s", m.id,
			MemberID(req.GetId()))
	case req.GetCluster() == 0 || len(req.GetMembers()) == 0:
		return status.Error(codes.InvalidArgument, "the invitation has no group ID or no members")
	case m.identity.Cluster != 0 && m.identity.Cluster != req.GetCluster():
		return status.Error(codes.FailedPrecondition,
			"this member already belongs to another group")
	case m.replicaOrNil() != nil:
		if len(m.state.records().members().Peers) == 0 { // restarted before its first snapshot
			for _, p := range req.GetMembers() {
				m.addresses.learn(MemberID(p.GetId()), p.GetAddress())
			}
		}
		return nil
	}
	m.identity.Cluster, m.identity.Joined = req.GetCluster(), true
	if err := m.dir.Write(m.identity); err != nil {
		return err
	}
	for _, p := range req.GetMembers() {
		m.invited = append(m.invited, peerFromProto(p))
	}
	m.cfg.Logger.Info("joined a group", "id", m.cfg.ID, "members", len(m.invited))
	return m.start(nil)
}

// runAnnounce records in the Raft log that the member has started, which is a precondition for its
// promotion.
func (m *Member) runAnnounce() {
	defer m.running.Done()
	for {
		_, _, err := m.propose(m.ctx, []byte{kindStarted}, false)
		if err == nil || errors.Is(err, replica.ErrStopped) || !retry.For(m.ctx, pollInterval) {
			return
		}
	}
}

func peersToProto(all []Peer) []*hostpb.Member {
	var out []*hostpb.Member
	for _, p := range all {
		out = append(out, &hostpb.Member{
			Name: p.Name, Id: uint64(p.ID), Address: p.Address, Learner: p.Learner,
			Promote: p.Promote,
		})
	}
	return out
}

func peerFromProto(p *hostpb.Member) Peer {
	return Peer{
		Name: p.GetName(), ID: MemberID(p.GetId()), Address: p.GetAddress(),
		Learner: p.GetLearner(), Promote: p.GetPromote(),
	}
}
