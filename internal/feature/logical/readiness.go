package logical

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// readinessTimeout keeps a machine that hangs from failing the probes of the others.
const readinessTimeout = 500 * time.Millisecond

// Readiness tracks the copies that a machine has to catch up after its start. Once it is ready, no
// logical cluster takes it out of service. It is safe for concurrent use.
type Readiness struct {
	env
	catalog *catalog
	runners *runnerSet
	ready   <-chan struct{} // see Machine.Ready

	mu              sync.Mutex
	active, deleted catchUp
}

// catchUp is the progress of the copies that one check covers.
type catchUp struct {
	// pending holds the applied index of each copy, by cluster ID. It is nil at first.
	pending    map[uint64]uint64
	progressed time.Time
}

// HasTenants is Machine.HasTenants.
func (r *Readiness) HasTenants() bool { return !r.runners.isEmpty() }

// CheckReady returns an error while the machine should not be reported as ready; see
// health.Store.DelaysReadiness. It covers either the deleted clusters or the active ones.
func (r *Readiness) CheckReady(ctx context.Context, deleted bool) error {
	if !wait.IsClosed(r.ready) {
		return errors.New("waiting for the catalog of logical clusters")
	}
	c, covers := &r.active, (*Entry).Active
	if deleted {
		c, covers = &r.deleted, r.awaitsCopy
	}
	pending, stalled := r.pendingCopies(c, covers)
	if len(pending) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, readinessTimeout)
	defer cancel()
	o := r.catalog.observe(ctx, statusQuery{All: true, Facts: true})
	pending = slices.DeleteFunc(pending, func(e *Entry) bool {
		if !e.live() {
			return !o.keptFacts(e).DelaysReadiness(r.name, stalled)
		}
		return !factsOf(e, o.machines).DelaysReadiness(r.name, stalled)
	})
	if len(pending) == 0 {
		r.mu.Lock()
		defer r.mu.Unlock()
		clear(c.pending)
		return nil
	}
	// Probes need no credentials, so the error has no names.
	return fmt.Errorf("%s: waiting for %s", health.CatchingUp,
		textutil.Pluralize(len(pending), "logical cluster"))
}

// awaitsCopy reports whether e is a deleted cluster whose copy may still be on its way.
func (r *Readiness) awaitsCopy(e *Entry) bool {
	return e.isKept() && r.roster.atSettingsLevel() && (e.isCopying() || !r.files.hasCopy(e))
}

// pendingCopies returns the clusters whose copy on this machine has not caught up since the start,
// and the time since any of them made progress.
func (r *Readiness) pendingCopies(
	c *catchUp, covers func(*Entry) bool,
) (entries []*Entry, stalled time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := make(map[uint64]uint64)
	for _, e := range r.catalog.view().sorted {
		applied, pending := c.pending[e.ID]
		if !pending && c.pending != nil || !slices.Contains(e.Machines, r.name) || !covers(e) {
			continue
		}
		var own health.Member
		if in := r.runners.instance(e.ID); in != nil {
			own = in.server.Monitor.Inspector.Describe()
		}
		// Only the first data counts, or a busy learner that is never promoted would never stall.
		if !pending || own.Receiving || own.CaughtUp() ||
			own.Starting && own.Figures.Applied > applied {
			c.progressed = time.Now()
		}
		if !own.CaughtUp() {
			entries, next[e.ID] = append(entries, e), max(applied, own.Figures.Applied)
		}
	}
	c.pending = next
	// The copies of deleted clusters may be queued behind the others.
	return entries, min(time.Since(c.progressed), time.Since(r.active.progressed))
}
