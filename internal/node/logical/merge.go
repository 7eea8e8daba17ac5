package logical

import (
	"context"
	"slices"
	"time"
)

// A machine whose entry is newer than the catalog's writes it there. But versions order only the
// changes of one root, and the machine may come from a root that an operator has given up. This
// file keeps such an entry from replacing the data of this root's clusters, or taking their names.

// maxAbandoned limits Entry.Abandoned.
const maxAbandoned = 8

// restoreEntries writes this machine's newer entries to the catalog. A root that is merely catching
// up has them once a quorum has confirmed its state.
func (c *catalog) restoreEntries(ctx context.Context, candidates []*Entry) error {
	for _, e := range candidates {
		err := c.changeRecord(ctx, func(v *view) (uint64, any, error) {
			if _, ahead := c.follow(); !slices.Contains(ahead, e) {
				return 0, nil, nil
			}
			if next := c.merge(ctx, v, e); next != nil {
				return e.ID, next, nil
			}
			return 0, nil, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// merge returns what the catalog should record for a newer entry, or nil if that is not known yet.
func (c *catalog) merge(ctx context.Context, v *view, e *Entry) *Entry {
	current, rival := c.contenders(e.ID)
	if current != nil {
		machines := c.roster.survey(ctx, statusQuery{Cluster: e.ID, Lineage: true}, nil)
		switch chooseHistory(current, e, machines, v.gone(), c.roster.hasWitness()) {
		case keepCurrent:
			c.log.Warn("giving up a recovery or deletion from another root, because this root has "+
				"a working copy of the logical cluster", "cluster", e.Name)
			return current.abandoning(e)
		case undecided:
			problem := "another root has deleted the cluster, which may still have a quorum: " +
				"start its machines, or delete it again through another machine"
			if e.replacesHistoryOf(current) {
				problem = "this copy was recovered in another root: start all machines. If this " +
					"remains, stop the machine with the right copy, and run \"kvorum recover " +
					"--config-file FILE --cluster " + e.Name + " --from MACHINE\" there"
			}
			c.contested.Store(e.ID, problem)
			return nil
		}
	}
	switch {
	case rival == nil:
		c.log.Warn("the catalog is older than this machine's copy; updating it", "cluster", e.Name)
		return c.mergeRetention(ctx, e)
	case v.entries[rival.ID].Version > rival.Version:
		// That entry must be merged first, and may free the name.
		if problem, found := c.contested.Load(rival.ID); found && problem != "" {
			c.contested.Store(e.ID, "its name or port belongs to logical cluster "+rival.hexID()+
				": "+problem.(string))
		}
		return nil
	}
	c.log.Warn("stopping a logical cluster whose name or port belongs to another one; its data "+
		"is kept", "cluster", e.Name, "id", e.hexID(), "other-id", rival.hexID())
	return e.displacedBy(rival)
}

// mergeRetention is the part of merge that keeps another root's settings from compacting the
// history. As in chooseHistory, an entry is not foreign if most machines already have it.
func (c *catalog) mergeRetention(ctx context.Context, e *Entry) *Entry {
	c.mu.Lock()
	current := c.recorded[e.ID]
	c.mu.Unlock()
	if current == nil || !current.Active() || !e.Active() || e.replacesHistoryOf(current) ||
		!e.compactsMoreThan(current) {
		return e
	}
	var informed, starting int
	machines := c.roster.survey(ctx, statusQuery{Cluster: e.ID}, nil)
	for _, s := range machines {
		if version := s.Clusters[e.ID].Version; version >= e.Version {
			informed++
		} else if version == 0 && s.err == nil {
			starting++
		}
	}
	switch {
	case 2*informed > len(machines):
		return e
	case 2*(informed+starting) > len(machines):
		return nil
	}
	c.log.Warn("ignoring a shorter history retention that may come from another root; to apply "+
		"it, run \"kvorum cluster update\"", "cluster", e.Name)
	next := *e
	next.Version, next.Compaction, next.Autopilot = e.Version+1, current.Compaction,
		current.Autopilot
	return &next
}

// compactsMoreThan reports whether the settings of e may discard history that other keeps.
func (e *Entry) compactsMoreThan(other *Entry) bool {
	shorter := e.Compaction != 0 && (other.Compaction == 0 || e.Compaction < other.Compaction)
	return shorter || e.Autopilot && !other.Autopilot
}

// contenders returns what keeps a newer entry from being written as it is. current is the catalog's
// version, if the entry would end its history without an operator's decision for this root.
// rival is a cluster in the catalog that has the entry's name, port or TLS names.
func (c *catalog) contenders(id uint64) (current, rival *Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, recorded := c.stored[id], c.recorded[id]
	if s.Entry == nil || recorded != nil && s.Version <= recorded.Version {
		return nil, nil
	}
	if recorded != nil && (s.replacesHistoryOf(recorded) || recorded.Active() && !s.live()) &&
		!(s.pending && s.recoveredBy == c.root.Member()) {
		current = recorded
	}
	if s.Active() && (recorded == nil || !recorded.live()) {
		rival, _ = newView(c.recorded, nil).rival(s.Entry)
	}
	return current, rival
}

// replacesHistoryOf reports whether e stems from a recovery that an older version lacks.
func (e *Entry) replacesHistoryOf(older *Entry) bool {
	return e.Lineage != "" && e.Lineage != older.Lineage
}

// holdContested keeps clients away from the local members that a merge may give up. The root's
// member must have caught up.
func (c *catalog) holdContested(ahead []*Entry) {
	for _, e := range ahead {
		if current, rival := c.contenders(e.ID); current != nil || rival != nil {
			c.contested.LoadOrStore(e.ID, "")
		}
	}
}

func (c *catalog) isContested(id uint64) bool {
	_, found := c.contested.Load(id)
	return found
}

// historyChoice is a result of chooseHistory.
type historyChoice int

const (
	undecided historyChoice = iota
	keepCurrent
	takeNewer
)

// chooseHistory decides between the catalog's cluster and another root's recovery or deletion of
// it. The former loses only if it cannot have a quorum. A recovery that runs on a minority of its
// machines may be a mistake, so it must not replace even a single copy.
//
// An entry that most machines already have is not foreign: the root was restored from before it.
func chooseHistory(
	current, newer *Entry, machines []*machineStatus, gone []string, witness bool,
) historyChoice {
	switch {
	case slices.Contains(current.Abandoned, newer.Lineage):
		return keepCurrent
	case !current.Active() && !current.isKept():
		return takeNewer
	}
	var copies, unknown, recoveredCopies, informed int
	var leads, starting, competes bool
	isRecovery := newer.replacesHistoryOf(current)
	voters, absent := len(current.Machines), without(current.holders(), gone...)
	for _, s := range machines {
		absent = without(absent, s.name)
		c := s.Clusters[current.ID]
		if c.Version == newer.Version {
			informed++
		}
		switch {
		case isRecovery && c.Lineage == newer.Lineage:
			if slices.Contains(newer.Machines, s.name) {
				recoveredCopies++
			}
		case !current.isHeldBy(s.name):
		case s.err != nil && slices.Contains(gone, s.name):
		case s.err != nil:
			unknown++
		case c.Version < current.Version && (c.Member != nil || c.HasCopy):
			starting = true
		case c.Version > current.Version && c.Lineage != "":
			competes = true // a third history
		case c.Version != current.Version, c.Member.GetRole() == roleLearner:
		case !c.HasCopy && c.Member.GetId() == 0:
		case current.Active() && c.Voters == nil: // it is stopped, or runs release 0.3.0
			unknown++
		default:
			leads = leads || c.Member.GetRole() == roleLeader
			if copies++; len(c.Voters) > 0 {
				voters = min(voters, len(c.Voters))
			}
		}
	}
	isQuorum := func(n int) bool { return 2*n > voters || n > 0 && 2*n == voters && witness }
	possible, majority := copies+unknown+len(absent), 2*recoveredCopies > len(newer.Machines)
	switch works := leads || current.isKept() && isQuorum(copies); {
	case 2*informed > len(machines) && !(isRecovery && works):
		return takeNewer
	case works && !majority:
		return keepCurrent
	case works, starting, isQuorum(possible), isRecovery && !majority && (possible > 0 || competes):
		return undecided
	}
	return takeNewer
}

// abandoning returns a copy of e that overrides a newer version, and retires the members of that
// version's recovery.
func (e *Entry) abandoning(newer *Entry) *Entry {
	next, earlier := *e, without(e.Abandoned, newer.Lineage)
	if next.Version = newer.Version + 1; newer.replacesHistoryOf(e) {
		next.Abandoned = append(earlier[max(len(earlier)+1-maxAbandoned, 0):], newer.Lineage)
	}
	return &next
}

// displacedBy returns a copy of e that is deleted, and whose data is kept for as long as possible.
// It has the same version, so that it yields to later changes that other machines may have.
func (e *Entry) displacedBy(rival *Entry) *Entry {
	next := e.deletion(nil, maxSeconds*time.Second)
	next.DisplacedBy = rival.ID
	return next
}
