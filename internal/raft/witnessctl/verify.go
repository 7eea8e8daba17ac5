package witnessctl

import (
	"context"
	"fmt"
	"time"

	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
)

// verifyTimeout limits Verify. It outlasts pingTimeout.
const verifyTimeout = 3 * time.Second

// Verify tests that a witness that Status reports as healthy still is: its record is in place, and
// all reachable voters can write to its location. They write a scratch record, because a write to
// the real one could compete with an election.
func (c *Controller) Verify(ctx context.Context) error {
	status, _ := c.Status()
	if status.Health != replica.WitnessHealthy {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	if err := c.lock(ctx); err != nil {
		return err
	}
	defer c.unlock()
	store, err := c.Store(status.ID)
	if err != nil {
		return err
	}
	if record, _, err := Load(ctx, store, status.ID); err != nil {
		return err
	} else if record.Invalid || record.Sequence < status.Record.Sequence {
		return core.ErrWitnessRolledBack
	}
	return c.verifyWrites(ctx, status.Location)
}

// verifyWrites creates a scratch record at this member's path to the location, and has the other
// voters rewrite it.
func (c *Controller) verifyWrites(ctx context.Context, local string) error {
	state, provider := c.cfg.Group.State(), c.cfg.Provider
	scratch := Setting{ID: replica.NewWitnessID(), Location: state.Setting.Location}
	store := provider.Open(c.cfg.Cluster, scratch.ID, local, "")
	if err := replica.CreateWitness(ctx, store, scratch.ID); err != nil {
		return err
	}
	results := c.probeVoters(ctx, state, scratch)
	expired := ctx.Err() // a voter whose access hangs looks unreachable
	_ = provider.Delete(context.WithoutCancel(ctx), c.cfg.Cluster, scratch.ID, local)
	for _, p := range results {
		if p.problem != "" {
			return fmt.Errorf("member %s cannot write to the same location: %s", p.name, p.problem)
		}
	}
	return expired
}
