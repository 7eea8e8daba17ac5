package logical

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/level"
)

// abandonedTime is the age at which the janitor takes over a creation from its request.
const abandonedTime = 2 * time.Second

// janitor makes the changes of the catalog that no request waits for. It runs on the root's leader
// and during Leave, and is safe on any machine. Each term as the leader starts with a new one.
type janitor struct {
	env
	catalog *catalog
	faults  faultTimers
	// absentSince has the time from which the root has had no connection to a machine.
	absentSince map[string]time.Time
	// zonesChecked is when all clusters were last found to be spread as well as possible.
	zonesChecked time.Time
}

// run makes the changes that are due. It queries the machines at most once.
func (j *janitor) run() (err error) {
	o := j.catalog.observed(nil)
	causes := j.observeCauses(o.view)
	for _, e := range o.sorted {
		if j.ctx.Err() != nil || !o.isDue(e, &causes) {
			continue
		}
		if o.machines == nil {
			o.machines = j.roster.survey(j.ctx, statusQuery{All: true, Capacity: true}, nil)
		}
		o.view, o.now = j.catalog.view(), time.Now() // a placement counts the earlier ones
		next, why, stuck := o.step(e, &causes)
		var failed error
		if next != nil {
			reserveMove(e, without(next.Machines, e.Machines...), o.machines)
			failed = j.catalog.advance(e, next, why)
		} else if e.Phase == creating { // its request may have ended
			if !o.upgraded || !mayGiveUp(e, o.machines, slices.Concat(causes.drained, o.removed)) {
				delete(j.faults, e.ID)
			}
			failed = j.catalog.advanceCreation(j.ctx, e, o.machines, j.faults)
		}
		if err = cmp.Or(failed, err, stuck); failed != nil && !isRejection(failed) {
			return err // without a quorum, each further change would wait for its own timeout
		}
	}
	if causes.spreads > 0 {
		j.zonesChecked = time.Now()
	}
	return err
}

// isDue reports whether an entry may need a change. An idle cluster thus costs no survey.
func (o *observation) isDue(e *Entry, c *moveCauses) bool {
	switch {
	case e.Phase == creating:
		return o.now.Sub(e.Created).Abs() > abandonedTime
	case e.isCopying(), e.Deleted() && o.now.After(e.KeepUntil):
		return true
	}
	return (e.Active() || o.maintains(e)) && c.concern(e)
}

// step returns the next version of an entry and a log message, or nil. stuck is why the cluster
// cannot be moved. creationStep is the equivalent for a new cluster.
func (o *observation) step(e *Entry, c *moveCauses) (next *Entry, why string, stuck error) {
	switch {
	case e.Deleted() && o.now.After(e.KeepUntil) && mayPurge(e, o.machines, o.gone()):
		return e.in(purged), "erasing the data of a deleted logical cluster", nil
	case e.isCopying() && !o.needsCopying(e, c.lost...):
		return e.in(deleted), "", nil
	case e.Phase == creating || !c.concern(e):
		return nil, "", nil
	case !e.runs():
		next, why = o.startCopying(e, c.lost...)
		return next, why, nil
	}
	next, why, stuck = c.plan(o.view, e, o.machines)
	if next != nil {
		return next, "moving a logical cluster, because " + why, nil
	}
	if e.MovingFrom != nil && hasMoved(e, o.machines) && (e.live() || !lacksCopies(e, o.machines)) {
		next = e.settled(o.machines, o.now)
	}
	return next, "", stuck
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

// The rest of this file decides which clusters the janitor moves. Each is an ordinary move, which
// adds a member before it removes one, so a wrong decision costs a copy of the data and nothing
// else.

const (
	// removedTimeouts is the number of election timeouts for which a machine must have been absent
	// before its removal counts. An operator may be adding it again under the same name.
	removedTimeouts = 10
	// zoneTimeouts is the number of election timeouts between two checks of the zones.
	zoneTimeouts = 10
	// maxSpreads limits the moves in progress while another is started for the sake of zones.
	maxSpreads = 4
)

// moveCauses holds the reasons to move clusters.
type moveCauses struct {
	// successors maps a machine that is being replaced under another name to that name.
	successors    map[string]string
	drained, lost []string
	// spreads is the number of moves that may be started for the sake of zones.
	spreads int
}

// observeCauses gathers the causes from the root's member.
func (j *janitor) observeCauses(v *view) moveCauses {
	root := j.roster.root()
	rows := root.Local.Members()
	c := moveCauses{drained: slices.Clone(v.drained), successors: successorNames(rows)}
	for _, row := range rows {
		if j.roster.isLeaving(row.Name) {
			c.drained = append(c.drained, row.Name)
		}
	}
	if root.Local.FeatureLevel() < level.ClusterSettings || !root.Space.Active() ||
		j.roster.isLeaving(j.roster.name) {
		return c
	}
	if time.Since(j.zonesChecked) >= zoneTimeouts*root.Local.ElectionTimeout() {
		c.spreads = maxSpreads
	}
	absent := make(map[string]time.Time)
	for _, e := range v.sorted {
		if e.Phase == active && e.MovingFrom != nil {
			c.spreads--
		}
		for _, name := range e.Machines {
			absent[name] = cmp.Or(j.absentSince[name], time.Now())
		}
	}
	for _, row := range rows {
		if row.ID == root.Local.ID() || root.Local.Connected(row.ID) {
			delete(absent, row.Name)
		}
	}
	for name, since := range absent {
		listed := slices.ContainsFunc(rows, func(m store.Member) bool { return m.Name == name })
		removed := slices.Contains(v.removed, name) ||
			root.Local.FeatureLevel() < level.ClusterMachines
		delay := j.cfg.RebuildAfter
		if removed && !listed {
			delay = removedTimeouts * root.Local.ElectionTimeout()
		}
		if delay != 0 && time.Since(since) >= delay {
			c.lost = append(c.lost, name)
		}
	}
	j.absentSince = absent
	return c
}

// concern reports whether a cluster is moving, or plan may move it.
func (c *moveCauses) concern(e *Entry) bool {
	return e.isHeldBy(c.drained...) || e.isHeldBy(c.lost...) || len(c.successors) > 0 ||
		c.maySpread(e) || e.MovingFrom != nil
}

func (c *moveCauses) maySpread(e *Entry) bool { return e.Active() && e.Placed && c.spreads > 0 }

// plan returns the entry with which a cluster moves and the reason, or nil. It does no I/O.
func (c *moveCauses) plan(
	v *view, e *Entry, machines []*machineStatus,
) (next *Entry, why string, err error) {
	leader := leaderOf(e, machines)
	if leader == nil { // the entry must keep naming the machines that have the data
		return nil, "", nil
	}
	p := newPlanner(v, machines, e, sizeOf(e, machines))
	for _, name := range e.Machines {
		heir := c.successors[name]
		// A machine that only the root has lost, as after a restore, still has a working copy.
		lost := slices.Contains(c.lost, name) &&
			!slices.Contains(leader.Clusters[e.ID].Reachable, name)
		switch {
		case p.usable(heir) && !e.uses(heir):
			return e.movedTo(exchange(e.Machines, name, heir)), heir + " replaces " + name, nil
		case heir != "":
			why = "machine " + name + " is being replaced"
		case slices.Contains(c.drained, name):
			why = "machine " + name + " is drained"
		case lost:
			why = "machine " + name + " is lost"
		default:
			continue
		}
		to, err := p.choose(without(e.Machines, append([]string{name}, c.drained...)...),
			len(e.Machines))
		if err != nil {
			return nil, "", fmt.Errorf("%s, but logical cluster %s cannot be moved: %s", why,
				e.Name, message(err))
		}
		next = e.movedTo(to)
		if lost {
			next.Lost = append([]string{name}, e.Lost[:min(len(e.Lost), MaxReplicas)]...)
		}
		return next, why, nil
	}
	if to := p.spread(e.Machines); to != nil && c.maySpread(e) && hasMoved(e, machines) {
		c.spreads--
		return e.movedTo(to), "its members can be spread over more zones", nil
	}
	return nil, "", nil
}
