package logical

import (
	"errors"
	"slices"
	"time"
)

// abandonedTime is the age at which the janitor takes over a creation from its request.
const abandonedTime = 2 * time.Second

// runJanitor makes the changes of the catalog that no request waits for. It runs on the root's
// leader, but would be safe on any machine.
func (m *Machine) runJanitor() (err error) {
	v := m.view.Load()
	for _, e := range v.sorted {
		switch {
		case m.ctx.Err() != nil:
		case e.Phase == creating && time.Since(e.Created).Abs() > abandonedTime:
			if isReady(e, m.survey(m.ctx, statusQuery{Cluster: e.ID}, e.Machines)) {
				err = errors.Join(err, m.advance(e, e.in(active)))
			}
		case e.Phase == active && e.usesAny(v.drained...):
			err = errors.Join(err, m.evacuate(e))
		case e.Phase == active && e.MovingFrom != nil:
			if hasMoved(e, m.survey(m.ctx, statusQuery{Cluster: e.ID}, e.Machines)) {
				next := *e
				next.MovingFrom = nil
				err = errors.Join(err, m.advance(e, &next))
			}
		case e.Phase == deleted && time.Now().After(e.KeepUntil):
			if mayPurge(e, m.survey(m.ctx, statusQuery{Cluster: e.ID}, nil), v.drained) {
				m.log.Info("erasing the data of a deleted logical cluster", "cluster", e.Name)
				err = errors.Join(err, m.advance(e, e.in(purged)))
			}
		}
	}
	return err
}

// advance replaces an entry, unless it has changed in the meantime.
func (m *Machine) advance(from, to *Entry) error {
	_, err := m.change(m.ctx, func(v *view) (*Entry, error) {
		if v.entries[from.ID].Version != from.Version {
			return nil, nil
		}
		return to, nil
	})
	return err
}

// isReady reports whether each machine of a new cluster has a voter that can serve clients.
func isReady(e *Entry, machines []*machineStatus) bool {
	ready := 0
	for _, s := range machines {
		c := s.Clusters[e.ID]
		if c.Member.GetReady() && c.Member.Settled && c.Version == e.Version &&
			(c.Problem == "" || c.Waiting) {
			ready++
		}
	}
	return ready == len(e.Machines)
}

// mayPurge reports whether the time for which a deleted cluster is kept has ended. Every machine
// with its data must confirm both the entry and the time, so that neither a restored catalog nor
// one wrong clock erases data.
func mayPurge(e *Entry, machines []*machineStatus, drained []string) bool {
	for _, name := range e.holders() { // a restored root may not have all of its members yet
		if !slices.Contains(drained, name) &&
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

func hasLeader(e *Entry, machines []*machineStatus) bool {
	return slices.ContainsFunc(machines, func(s *machineStatus) bool {
		return s.Clusters[e.ID].Member.GetRole() == roleLeader
	})
}

// hasMoved reports whether the leader confirms that the cluster's members match its entry.
func hasMoved(e *Entry, machines []*machineStatus) bool {
	return slices.ContainsFunc(machines, func(s *machineStatus) bool {
		c := s.Clusters[e.ID]
		return c.Version == e.Version && c.Member.GetRole() == roleLeader && c.Member.Settled
	})
}

// evacuate moves a cluster off the drained machines, once it has a leader.
func (m *Machine) evacuate(e *Entry) error {
	v := m.view.Load()
	all := m.survey(m.ctx, statusQuery{Cluster: e.ID}, nil)
	if !hasLeader(e, all) { // the entry must keep naming the machines that have the data
		return nil
	}
	machines, err := newPlanner(v, all, e.ID).evacuate(e, v.drained)
	if err != nil {
		return err
	}
	return m.advance(e, e.movedTo(machines))
}
