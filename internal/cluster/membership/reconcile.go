package membership

import (
	"context"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// minDeadAfter is the lower bound of Manager.RemoveDeadAfter, so that a member is not removed while
// it is merely restarting.
const minDeadAfter = 10 * time.Second

// maxRemovalBackoff limits the delay after a failed automatic removal.
const maxRemovalBackoff = 5 * time.Second

// Reconcile promotes learners that are marked for automatic promotion and, if configured, removes
// dead voters. It runs on the leader until ctx is done.
func (k Manager) Reconcile(ctx context.Context) {
	dead := deadMemberTracker{after: k.RemoveDeadAfter, floor: k.RemoveDeadFloor}
	backoff := wait.Backoff{Min: k.Tick, Max: maxRemovalBackoff}
	round, promotionFailed := 0, false
	for k.awaitWork(ctx) {
		table := k.MemberTable()
		if table.Config.IsJoint() {
			continue
		}
		leader, all, err := k.Progress(ctx)
		if err != nil || leader != k.ID() {
			continue
		}
		change, due := promotion(table, leader, all, round)
		// A promotion goes first, because it may replace the dead voter. Either change can be
		// rejected indefinitely, so they alternate after a failure.
		switch removal, isDead := dead.removal(table, leader, all, time.Now()); {
		case isDead && (!due || promotionFailed):
			change = removal
			k.Logger.Warn("removing a member that has been unreachable for too long",
				"member-id", change.Remove[0].String(), "for", dead.after)
		case due:
			round++
		default:
			backoff.Reset()
			continue
		}
		_, err = k.Change(ctx, change)
		promotionFailed = err != nil && len(change.Promote) > 0
		if err == nil && len(change.Promote) > 0 {
			k.Promoted()
			backoff.Reset()
		}
		if err != nil && ctx.Err() == nil {
			k.Logger.Info("automatic membership change failed; retrying", "promote", change.Promote,
				"remove", change.Remove, "error", err)
			if len(change.Remove) > 0 {
				backoff.Wait(ctx) // CheckRemoval may reject it until an operator acts
			}
		}
	}
}

// awaitWork waits until there is a member to monitor, and then for a tick, so that an idle leader
// does not poll. It reports false once ctx is done.
func (k Manager) awaitWork(ctx context.Context) bool {
	promotes := func(m store.Member) bool { return m.IsLearner && m.AutoPromote }
	for k.RemoveDeadAfter == 0 && !slices.ContainsFunc(k.MemberTable().Rows, promotes) {
		if !wait.On(ctx, k.Changed) {
			return false
		}
	}
	return wait.For(ctx, k.Tick)
}

// promotion returns the change that promotes an auto-promote learner that has caught up. If the
// learner replaces a member, the same change removes that member. Successive rounds rotate through
// the learners, so that a rejected replacement does not block other promotions.
func promotion(
	t store.MemberTable, leader group.MemberID, all []core.Progress, round int,
) (Change, bool) {
	var due []Change
	for _, m := range t.Rows {
		if !m.IsLearner || !m.AutoPromote || m.Pending() || !core.CaughtUp(all, leader, m.ID) {
			continue
		}
		c := Change{If: t.ConfigIndex, Promote: []group.MemberID{m.ID}}
		if t.Config.Contains(m.Replaces) {
			c.Remove = []group.MemberID{m.Replaces}
		}
		due = append(due, c)
	}
	if len(due) == 0 {
		return Change{}, false
	}
	return due[round%len(due)], true
}

// deadMemberTracker records since when each voter has been unresponsive.
type deadMemberTracker struct {
	after time.Duration // 0 disables removal
	floor int           // minimum number of voters after a removal
	since map[group.MemberID]time.Time
}

// removal returns the change that removes a voter that has been unresponsive for too long. It
// removes one voter at a time and leaves at least floor voters. It does nothing while several
// voters are unresponsive, because this member may be the one that is partitioned.
func (w *deadMemberTracker) removal(
	t store.MemberTable, leader group.MemberID, all []core.Progress, now time.Time,
) (Change, bool) {
	if w.after == 0 {
		return Change{}, false
	}
	if w.since == nil {
		w.since = make(map[group.MemberID]time.Time)
	}
	var silent []group.MemberID
	for _, p := range all {
		if p.Active || p.Learner {
			delete(w.since, p.Member)
			continue
		}
		if _, noted := w.since[p.Member]; !noted {
			w.since[p.Member] = now
		}
		silent = append(silent, p.Member)
	}
	if len(silent) != 1 || silent[0] == leader ||
		now.Sub(w.since[silent[0]]) < max(w.after, minDeadAfter) ||
		len(t.Config.Voters)-1 < max(w.floor, 1) {
		return Change{}, false
	}
	return Change{If: t.ConfigIndex, Remove: silent}, true
}
