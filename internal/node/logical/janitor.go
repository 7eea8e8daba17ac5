package logical

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"
)

// abandonedTime is the age at which the janitor takes over a creation from its request.
const abandonedTime = 2 * time.Second

// janitor makes the changes of the catalog that no request waits for. It runs on the root's leader
// and during Leave, and is safe on any machine. Each term as the leader starts with a new one.
type janitor struct {
	ctx     context.Context
	log     *slog.Logger
	catalog *catalog
	roster  surveyor
	keeper  *keeper
	causes  causeSource
	faults  faultTimers
}

// step makes the changes that are due. It queries the machines at most once.
func (j *janitor) step() (err error) {
	v := j.catalog.view()
	survey := sync.OnceValue(func() []*machineStatus {
		return j.roster.survey(j.ctx, statusQuery{All: true, Capacity: true}, nil)
	})
	causes := j.causes.observe(v)
	for _, e := range v.sorted {
		var failed error
		switch {
		case j.ctx.Err() != nil:
		case e.Phase == creating && time.Since(e.Created).Abs() > abandonedTime:
			failed = j.finishCreation(e, survey(), slices.Concat(causes.drained, v.removed))
		case e.Phase == deleted && time.Now().After(e.KeepUntil) &&
			mayPurge(e, survey(), v.gone()):
			j.log.Info("erasing the data of a deleted logical cluster", "cluster", e.Name)
			failed = j.catalog.advance(j.ctx, e, e.in(purged))
		case e.isCopying() && !j.keeper.needsCopying(e, survey(), causes.lost...):
			failed = j.catalog.advance(j.ctx, e, e.in(deleted))
		case e.MovingFrom == nil && !causes.concern(e):
		case e.Phase == active || e.isCopying():
			next, stuck := j.relocate(e, survey(), &causes)
			if err = cmp.Or(err, stuck); next != nil {
				failed = j.catalog.advance(j.ctx, e, next)
			}
		case j.keeper.maintains(e) && j.keeper.needsCopying(e, survey(), causes.lost...):
			failed = j.keeper.startCopying(e)
		}
		if err = cmp.Or(failed, err); failed != nil && !isRejection(failed) {
			return err // without a quorum, each further change would wait for its own timeout
		}
	}
	if causes.spreads > 0 {
		j.causes.zonesSpread()
	}
	return err
}

// finishCreation continues a creation whose request may have ended.
func (j *janitor) finishCreation(e *Entry, machines []*machineStatus, gone []string) error {
	if j.faults == nil {
		j.faults = make(faultTimers)
	}
	if !mayGiveUp(e, machines, gone) || !j.roster.atSettingsLevel() {
		delete(j.faults, e.ID)
	}
	return j.catalog.advanceCreation(j.ctx, e.ID, machines, j.faults.overdue(e, machines))
}

// relocate returns the entry that begins or ends a move, or nil.
func (j *janitor) relocate(e *Entry, machines []*machineStatus, c *moveCauses) (*Entry, error) {
	next, why, err := c.plan(j.catalog.view(), e, machines)
	switch {
	case next != nil:
		j.log.Info("moving a logical cluster", "cluster", e.Name, "from", e.Machines,
			"to", next.Machines, "reason", why)
		reserveMove(e, next.Machines, machines)
	case e.MovingFrom != nil && hasMoved(e, machines) && (e.live() || !lacksCopies(e, machines)):
		next = e.settled(machines)
	}
	return next, err
}

// mayPurge reports whether the time for which a deleted cluster is kept has ended. Every machine
// with its data must confirm both the entry and the time, so that neither a restored catalog nor
// one wrong clock erases data.
func mayPurge(e *Entry, machines []*machineStatus, gone []string) bool {
	for _, name := range e.holders() { // a restored root may not have all of its members yet
		if !slices.Contains(gone, name) &&
			!slices.ContainsFunc(machines, func(s *machineStatus) bool { return s.name == name }) {
			return false
		}
	}
	for _, s := range machines {
		switch c := s.Clusters[e.ID]; {
		case s.err != nil && !slices.Contains(e.holders(), s.name):
		case s.err != nil || c.Version != e.Version || c.Kept || s.Now.Before(e.KeepUntil):
			return false
		}
	}
	return true
}

// leaderOf returns the machine whose member leads the cluster in the highest term, or nil.
func leaderOf(e *Entry, machines []*machineStatus) (leader *machineStatus) {
	var term uint64
	for _, s := range machines {
		if m := s.Clusters[e.ID].Member; m.GetRole() == roleLeader && m.Term >= term {
			leader, term = s, m.Term
		}
	}
	return leader
}

func hasLeader(e *Entry, machines []*machineStatus) bool { return leaderOf(e, machines) != nil }

// hasMoved reports whether the leader confirms that the cluster's members match its entry.
func hasMoved(e *Entry, machines []*machineStatus) bool {
	return slices.ContainsFunc(machines, func(s *machineStatus) bool {
		c := s.Clusters[e.ID]
		return c.Version == e.Version && c.Member.GetRole() == roleLeader && c.Member.Settled
	})
}
