package witnessctl

import (
	"context"
	"slices"

	"github.com/kvorum/kvorum/internal/raft/quorum"
	"github.com/kvorum/kvorum/internal/raft/voting"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// Adjust extends a change of members so that it also suspends the witness if necessary. In a
// separate change, a group that is left with one member and a lost witness would have no quorum.
func Adjust(config group.Configuration, r replica.Reconfiguration) replica.Reconfiguration {
	voters := len(quorum.After(config, r).Voters)
	if config.Witness != 0 && voters > 0 && !voting.IsWitnessUseful(voters) {
		r.RemoveWitness = config.Witness
	}
	return r
}

// ChangeMembers passes r to apply, extended so that it also suspends or resumes the witness. If the
// witness returned in a later change, the loss of a member in between would end the quorum. A
// location that cannot be used now does not block the change: Run and Follow retry it. force
// allows a change that leaves no responsive quorum.
func (c *Controller) ChangeMembers(
	ctx context.Context, r replica.Reconfiguration, force bool,
	apply func(context.Context, replica.Reconfiguration) (any, error),
) (any, error) {
	now := c.cfg.Group.State()
	r = Adjust(now.Config, r)
	after := now
	after.Config = quorum.After(now.Config, r)
	if !now.Supported || now.Config.IsJoint() || now.Config.Witness != 0 ||
		r.If != 0 && r.If != now.ConfigIndex ||
		slices.Equal(now.Config.Voters, after.Config.Voters) {
		return apply(ctx, r)
	}
	within, cancel := context.WithTimeout(ctx, resumeTimeout)
	defer cancel()
	location, local, err := c.expectedLocation(within, after)
	var next Setting
	if err == nil && location != "" {
		next, err = c.createRecord(within, after, location, local)
	}
	if err != nil && !force && slices.ContainsFunc(r.Add, now.Config.Contains) {
		// The cause may be that the learner has stopped since the caller checked it.
		if err := (quorum.Checker{Ping: c.Ping}).Check(ctx, now.Config, r); err != nil {
			return nil, err
		}
	}
	if next.ID == 0 {
		return apply(ctx, r)
	}
	r.If, r.AddWitness, r.Context = now.ConfigIndex, next.ID, c.cfg.Group.Context(r.Context, next)
	result, err := apply(ctx, r)
	c.finishAddition(ctx, next, local, err)
	return result, err
}

// expectedLocation returns the location of the witness that a group in state s should have, or "",
// and this member's path to it.
func (c *Controller) expectedLocation(
	ctx context.Context, s State,
) (location, local string, err error) {
	model, theirs, expected := c.model(s)
	switch {
	case expected:
		err = model.checkRecord(ctx, theirs.ID)
		return theirs.Location, model.localLocation(*theirs), err
	case c.cfg.Model != nil || !voting.IsWitnessUseful(len(s.Config.Voters)):
		return "", "", nil
	case s.Setting == nil:
		return c.cfg.Location, c.cfg.Location, nil
	case s.Setting.ID == 0:
		return "", "", nil
	}
	// The record of the suspended witness shows which path leads to the location on this member.
	store, err := c.Store(s.Setting.ID)
	if err != nil {
		return "", "", err
	}
	_, _, _ = store.Load(ctx) // if it is gone, the replicated location is tried
	return s.Setting.Location, c.localLocation(*s.Setting), nil
}
