package witnessctl

import (
	"context"
	"time"

	"github.com/kvorum/kvorum/internal/raft/voting"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
)

const (
	// pollInterval is how often Run compares the configuration with the Setting.
	pollInterval = 250 * time.Millisecond
	// maxBackoff limits the delay after a failed change.
	maxBackoff = 30 * time.Second
	// settleTimeout limits Settle.
	settleTimeout = 10 * time.Second
)

// Run keeps the Raft configuration in line with the Setting until ctx is done.
func (c *Controller) Run(ctx context.Context) {
	backoff := wait.Backoff{Min: 2 * pollInterval, Max: maxBackoff}
	warned := false
	for pause := pollInterval; wait.For(ctx, pause); {
		pause = pollInterval
		if _, err := c.reconcile(ctx); err != nil {
			pause = backoff.Next()
		} else {
			backoff.Reset()
		}
		note := c.note()
		if note != "" && !warned {
			c.cfg.Logger.Warn(note)
		}
		warned = note != ""
	}
}

// Settle returns once the witness that this member's --witness requests has been added, or an
// attempt has failed. A new cluster calls it before it reports that it is ready.
func (c *Controller) Settle(ctx context.Context) {
	if c.cfg.Location == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	for {
		if again, _ := c.reconcile(ctx); !again || !wait.For(ctx, retryInterval) {
			return
		}
	}
}

// isDue reports whether this member should change the configuration. Any member with --witness
// adds the first witness, because the leader may run without the flag.
func (c *Controller) isDue(s State, r *replica.Member) bool {
	useful, now := voting.IsWitnessUseful(len(s.Config.Voters)), r.Leadership()
	switch {
	case !s.Supported || s.Config.IsJoint() || now.Leader == 0:
		return false
	case s.Setting == nil:
		return useful && c.cfg.Location != ""
	case s.Config.Witness != 0:
		return !useful && now.Role == replica.Leader
	}
	return useful && s.Setting.ID != 0 && now.Role == replica.Leader
}

// reconcile makes at most one change. again is set if it should be repeated without a delay.
func (c *Controller) reconcile(ctx context.Context) (again bool, err error) {
	r := c.cfg.Group.Replica()
	if r == nil {
		return false, nil
	}
	state := c.cfg.Group.State()
	c.flush(ctx, r, state)
	if !c.isDue(state, r) {
		if state.Config.Witness != 0 || state.Setting != nil && state.Setting.ID == 0 {
			c.setSetupErr(nil)
		}
		return false, nil
	}
	if err := c.lock(ctx); err != nil {
		return false, err
	}
	defer c.unlock()
	within, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if state, err = c.currentState(within); err == nil && c.isDue(state, r) {
		err = c.converge(within, state)
	}
	if err == nil || lostRace(err) {
		c.setSetupErr(nil)
		return true, nil
	}
	if ctx.Err() == nil && c.setSetupErr(err) {
		c.cfg.Logger.Error("failed to set up the witness; retrying", "error", err)
	}
	return false, err
}

// converge makes the change that isDue has found to be necessary.
func (c *Controller) converge(ctx context.Context, s State) error {
	if s.Config.Witness != 0 {
		return c.propose(ctx, Adjust(s.Config, replica.Reconfiguration{If: s.ConfigIndex}))
	}
	return c.installExpected(ctx, s)
}

func (c *Controller) installExpected(ctx context.Context, s State) error {
	location, local, err := c.expectedLocation(ctx, s)
	if err == nil && location != "" {
		_, err = c.install(ctx, s, location, local)
	}
	return err
}

// flush makes a change of the witness durable in the state machine. Otherwise a member that
// restarts alone could start from a configuration without the witness, and find no quorum.
func (c *Controller) flush(ctx context.Context, r *replica.Member, s State) {
	if !s.Config.IsJoint() && (c.isDurable(r, s) || r.Flush(ctx) == nil) {
		c.mu.Lock()
		c.flushed = s.Config.Witness
		c.mu.Unlock()
	}
}

// isDurable reports whether this member would restart with the witness of s.
func (c *Controller) isDurable(r *replica.Member, s State) bool {
	c.mu.Lock()
	flushed := c.flushed
	c.mu.Unlock()
	return s.Config.Witness == flushed || r.LogStatus().Durable >= s.ConfigIndex
}

// setSetupErr records the result of an automatic change, and reports whether it is the first
// failure after a success.
func (c *Controller) setSetupErr(err error) (first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	first, c.setupErr = c.setupErr == nil, err
	return first
}
