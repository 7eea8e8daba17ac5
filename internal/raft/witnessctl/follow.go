package witnessctl

import (
	"context"
	"fmt"

	"github.com/kvorum/kvorum/internal/raft/voting"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// Exists reports whether the group has a witness, which may be suspended.
func (c *Controller) Exists() bool {
	s := c.cfg.Group.State().Setting
	return s != nil && s.ID != 0
}

// Healthy reports whether the witness could vote for this member.
func (c *Controller) Healthy() bool {
	st, _ := c.Status()
	return st.Health == replica.WitnessHealthy
}

// Follow replaces Run for a group whose witness is kept next to that of another group in the same
// process. All members call it periodically. Each call on the leader makes at most one change, and
// only if all voters are connected. pending is set while a witness is expected but not healthy.
//
// The operator changes only the model's witness. A lost record is therefore replaced, but
// only next to a valid record of the model.
func (c *Controller) Follow(ctx context.Context, connected bool) (pending bool, err error) {
	r, s := c.cfg.Group.Replica(), c.cfg.Group.State()
	c.flush(ctx, r, s)
	_, theirs, expected := c.model(s)
	if theirs == nil { // a restored model may not have added its witness yet
		return false, nil
	}
	if !connected || s.Config.IsJoint() || r.Leadership().Role != replica.Leader {
		return expected && !c.Healthy(), nil
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	own, _ := c.Status()
	lost := own.Health == replica.WitnessMissing || own.Health == replica.WitnessInvalid
	switch {
	case !expected && c.Exists():
		_, err = c.remove(ctx, s)
	case !expected:
	case s.Config.Witness == 0, s.Setting.Location != theirs.Location, lost:
		err = c.installExpected(ctx, s)
	}
	c.setSetupErr(err)
	return expected && !c.Healthy(), err
}

// model returns the model's Controller and current setting, which may be nil, and whether this
// group should have a witness.
func (c *Controller) model(s State) (_ *Controller, theirs *Setting, expected bool) {
	if c.cfg.Model == nil {
		return nil, nil, false
	}
	model, voters := c.cfg.Model()
	if model != nil {
		theirs = model.cfg.Group.State().Setting
	}
	useful := voting.IsWitnessUseful(voters) && voting.IsWitnessUseful(len(s.Config.Voters))
	return model, theirs, useful && theirs != nil && theirs.ID != 0
}

// checkRecord reads a record now. The last periodic check may predate an unmount, which leaves an
// empty directory at the location.
func (c *Controller) checkRecord(ctx context.Context, id group.MemberID) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	from, err := c.Store(id)
	if err != nil {
		return err
	}
	record, _, err := Load(ctx, from, id)
	if err == nil && record.Invalid {
		return fmt.Errorf("the record of witness %s is invalid: replace that witness", id)
	}
	return err
}
