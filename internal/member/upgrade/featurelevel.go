package upgrade

import (
	"context"
	"errors"
	"time"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
)

// The feature level gates everything that an older release would not understand; see
// level.Max. A member proposes the lowest level that the members support, provided that
// all of them respond and none runs with --hold-upgrade. The leader checks periodically, and every
// member checks when it starts, so the level rises as soon as the last member has been upgraded.

// levelRetryInterval is the delay before a starting member of a new cluster queries again the
// members that did not respond.
const levelRetryInterval = 20 * time.Millisecond

// DecideFirstLevel raises the level of a new cluster before this member serves clients, so that the
// first write already has every feature. It gives up after monitor.ViewTimeout if a member is
// unreachable. The write itself has the request timeout, because a slow disk can take longer.
func (c *Coordinator) DecideFirstLevel(ctx context.Context) {
	giveUp := time.Now().Add(monitor.ViewTimeout)
	for !c.RaiseFeatureLevel(ctx) && time.Now().Before(giveUp) {
		if !wait.For(ctx, levelRetryInterval) {
			return
		}
	}
}

// RaiseFeatureLevel proposes the level that all members support, if it is higher than the current
// one. It returns false if another attempt may have a different result.
func (c *Coordinator) RaiseFeatureLevel(ctx context.Context) (settled bool) {
	// Read the configuration index first: if the membership changes later, the command is rejected.
	want := command.Upgrade{
		Level: level.Max, ConfigIndex: c.Local.MemberTable().ConfigIndex,
	}
	if c.MaxLevel != nil {
		want.Level = min(want.Level, c.MaxLevel())
	}
	have := c.Local.FeatureLevel()
	if have >= want.Level || c.HoldUpgrade {
		return true
	}
	all := true
	for _, view := range c.Peers(ctx) {
		switch f := view.Features; {
		case view.Role == monitor.RoleUnknown:
			all = false
		case f.Hold || f.Supported <= have:
			return true
		default:
			want.Level = min(want.Level, f.Supported)
		}
	}
	if !all {
		return false
	}
	// The leader of a new cluster also gets here at startup, and must propose the level only once.
	c.levelMu.Lock()
	defer c.levelMu.Unlock()
	if c.Local.FeatureLevel() >= want.Level {
		return true // another proposal was faster
	}
	err := c.Requests.Submit(ctx, command.EncodeUpgrade(want))
	switch {
	case err == nil:
		c.Local.Logger.Info("raised the feature level; older releases can no longer join the "+
			"cluster or open its data", "from", have, "to", want.Level)
	case ctx.Err() == nil && !errors.Is(err, replica.ErrStopped):
		c.Local.Logger.Warn("failed to raise the feature level; retrying", "to", want.Level,
			"error", err)
	}
	return err == nil
}
