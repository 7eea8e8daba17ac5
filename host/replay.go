package host

import (
	"context"
	"time"

	"github.com/kvorum/kvorum/internal/util/wait"
)

// replayPatience is how long a read waits for a replay that applies no command.
const replayPatience = 10 * time.Second

// awaitReplay blocks until the local state may be served without a leader (invariant R39).
func (m *Member) awaitReplay() error {
	r, err := m.await(context.Background())
	if err != nil {
		return err
	}
	// A stopped member keeps serving an in-memory state.
	for !wait.IsClosed(r.Replayed()) && !m.replayIsBlocked.Load() {
		applied := r.Applied()
		select {
		case <-r.Replayed():
			return nil
		case <-r.Done():
			return m.stoppedError(r.Err())
		case <-time.After(replayPatience):
		}
		// Up to release 0.6.0, these reads did not wait for the apply function. A program may
		// therefore call them from it, or hold a lock that it needs.
		if r.Applied() == applied && !m.replayIsBlocked.Swap(true) {
			m.cfg.Logger.Warn("the replay of the Raft log is blocked, so stale reads may return "+
				"an older state than before the restart: do not call Disk.View or ReadStale from "+
				"the apply function, or with a lock that it takes", "applied-index", applied)
		}
	}
	return nil
}
