package membership

import (
	"context"
	"slices"
	"sync"

	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/probe"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Run acts while this member is the leader. It invites learners that are not
// responding yet, and promotes those marked for promotion once they have caught up.
func (m *Manager) Run() {
	var learners sync.WaitGroup
	defer learners.Wait()
	var busy sync.Map // learners for which manageLearner is running; a dead one takes seconds
	for wait.For(m.ctx, probe.PollInterval) {
		if m.cfg.Replica.Leadership().Role != replica.Leader {
			continue
		}
		_, all := m.cfg.State.Peers()
		if !slices.ContainsFunc(all, func(p hoststate.Peer) bool { return p.Learner }) {
			continue
		}
		progress, err := m.cfg.Replica.Progress(m.ctx)
		if err != nil || progress == nil {
			continue
		}
		for _, p := range all {
			if !p.Learner {
				continue
			}
			if _, running := busy.LoadOrStore(p.ID, true); !running {
				learners.Go(func() {
					defer busy.Delete(p.ID)
					m.manageLearner(p, all, progress)
				})
			}
		}
	}
}

func (m *Manager) manageLearner(p hoststate.Peer, all []hoststate.Peer, progress []core.Progress) {
	i := slices.IndexFunc(progress, func(at core.Progress) bool { return at.Member == p.ID })
	switch {
	case i >= 0 && !progress[i].Active: // it may have stopped before it saved an earlier invitation
		if err := m.invite(p, all); err != nil {
			m.cfg.Logger.Debug("failed to invite new member; retrying", "name", p.Name,
				"address", p.Address, "error", err)
		}
	case p.Promote && core.CaughtUp(progress, m.cfg.Self.ID, p.ID):
		err := m.change(m.ctx, func(
			b *hoststate.MemberTable, now []hoststate.Peer,
		) (Change, error) {
			next, known := b.Find(p.ID)
			if !known || !next.Promote || !hoststate.IsLearner(now, p.ID) {
				return Change{}, errNoChange
			}
			next.Promote = false
			return Change{Add: []group.MemberID{p.ID}, Set: []hoststate.Peer{next}}, nil
		})
		if err == nil {
			m.cfg.Logger.Info("promoted learner to voter", "name", p.Name, "address", p.Address)
		}
	}
}

func (m *Manager) invite(p hoststate.Peer, all []hoststate.Peer) error {
	ctx, cancel := context.WithTimeout(m.ctx, probe.CallTimeout)
	defer cancel()
	return m.cfg.Client.Call(probe.At(p.Address), func(c hostpb.HostClient) error {
		_, err := c.Invite(ctx, &hostpb.InviteRequest{
			Cluster: m.cfg.Group, Id: uint64(p.ID), Members: ToProto(all),
		})
		return err
	})
}

// ToProto converts members to their wire form.
func ToProto(all []hoststate.Peer) []*hostpb.Member {
	var out []*hostpb.Member
	for _, p := range all {
		out = append(out, &hostpb.Member{
			Name: p.Name, Id: uint64(p.ID), Address: p.Address, Learner: p.Learner,
			Promote: p.Promote,
		})
	}
	return out
}
