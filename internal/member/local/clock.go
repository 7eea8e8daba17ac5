package local

import (
	"context"
	"time"

	"github.com/kvorum/kvorum/internal/util/level"
)

// Now returns the cluster's time, which one member's wrong clock does not affect. If isChecked is
// false, AwaitClock must precede a timestamp that is stored.
func (l *Member) Now() (_ time.Time, isChecked bool) {
	now, isChecked := l.Clock.Now()
	return now, isChecked || !l.comparesClocks()
}

// AwaitClock waits until the member has compared its clock with those of its peers, both since its
// start and since the last step of its clock.
func (l *Member) AwaitClock(ctx context.Context) error {
	if _, isChecked := l.Now(); isChecked {
		return nil
	}
	// After a read, a quorum is reachable and the member list is current.
	if err := l.Barrier(ctx); err != nil {
		return err
	}
	return l.Clock.CheckIfNeeded(ctx)
}

// CheckClock repeats the comparison. It must be called periodically once the member is ready.
func (l *Member) CheckClock(ctx context.Context) {
	if l.comparesClocks() {
		_ = l.Clock.Check(ctx) // fails only if ctx is done
	}
}

// comparesClocks is false while a peer may run a release that does not report its clock. Clock is
// then never checked, and returns the system time.
func (l *Member) comparesClocks() bool { return l.cfg.Store.FeatureLevel() >= level.ClusterTime }
