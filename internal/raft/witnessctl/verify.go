package witnessctl

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/raft/voting"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/core"
)

// verifyTimeout limits a test, and outlasts pingTimeout. cleanupTimeout limits the deletion of its
// scratch record.
const verifyTimeout, cleanupTimeout = 3 * time.Second, time.Second

// verification is the state of Verify.
type verification struct {
	begun atomic.Uint64 // the number of tests
	mu    sync.Mutex    // held during a test
	err   error         // the result of the last test
}

// Verify tests that a witness that Status reports as healthy still is: its record is in place, and
// all reachable voters can write to its location. They write a scratch record, because a write to
// the real one could compete with an election.
//
// Callers share a test if it began after their calls, so at most one runs at a time.
func (c *Controller) Verify() error {
	v, seen := &c.verified, c.verified.begun.Load()
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.begun.CompareAndSwap(seen, seen+1) {
		v.err = c.verify()
	}
	return v.err
}

func (c *Controller) verify() error {
	// The location of a suspended witness may still hold those of other groups; see Follow.
	status, _ := c.Status()
	if status.Health != replica.WitnessHealthy &&
		(status.State != voting.WitnessSuspended || !c.Exists()) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), verifyTimeout)
	defer cancel()
	if err := c.VerifyRecord(ctx); err != nil {
		return err
	}
	return c.verifyWrites(ctx, status.Location)
}

// VerifyRecord is the part of Verify that only reads.
func (c *Controller) VerifyRecord(ctx context.Context) error {
	status, _ := c.Status()
	if status.Health != replica.WitnessHealthy {
		return nil
	}
	store, err := c.Store(status.ID)
	if err != nil {
		return err
	}
	record, _, err := Load(ctx, store, status.ID)
	if err == nil && (record.Invalid || record.Sequence < status.Record.Sequence) {
		return core.ErrWitnessRolledBack
	}
	return err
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
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	_ = provider.Delete(ctx, c.cfg.Cluster, scratch.ID, local) // a leftover is harmless
	for _, p := range results {
		if p.problem != "" {
			return fmt.Errorf("member %s cannot write to the same location: %s", p.name, p.problem)
		}
	}
	return expired
}
