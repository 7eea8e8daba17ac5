package logical

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/server/health"
)

// This file keeps the copies of deleted clusters. Whenever a live cluster would copy its data to a
// machine, a deleted one runs without clients until the same has happened. A machine that lacks its
// own copy starts that run, so an intact cluster costs no queries. The janitor starts the runs for
// moves, and ends all of them.

// maxCopying limits the deleted clusters that run at the same time. Like a learner, each counts for
// at most maxJoinSlot.
const maxCopying = 8

// keeper decides when the members of deleted clusters run.
type keeper struct {
	ctx     context.Context
	log     *slog.Logger
	catalog *catalog
	roster  surveyor
}

// lacksCopy reports whether a machine that responds has yet to receive a deleted cluster's data.
func (s *machineStatus) lacksCopy(e *Entry) bool {
	c := s.Clusters[e.ID]
	if s.err != nil || s.outgoing || !slices.Contains(e.Machines, s.name) {
		return false
	}
	if e.isCopying() {
		return !c.Member.GetReady() || c.Member.Role == roleLearner
	}
	return !c.HasCopy
}

func lacksCopies(e *Entry, machines []*machineStatus) bool {
	return slices.ContainsFunc(machines, func(s *machineStatus) bool { return s.lacksCopy(e) })
}

// mayElect reports whether the machines have enough copies of a deleted cluster for a quorum.
// withDown also counts the machines that are down.
func (k *keeper) mayElect(e *Entry, machines []*machineStatus, withDown bool) bool {
	copies, voters := 0, len(e.Machines)
	for _, s := range machines {
		if e.isHeldBy(s.name) && (s.Clusters[e.ID].HasCopy || s.slow || withDown && s.err != nil) {
			copies++
		}
	}
	if e.MovingFrom != nil {
		voters = min(voters, len(e.MovingFrom))
	}
	return 2*copies > voters || 2*copies == voters && k.roster.hasWitness()
}

// maintains reports whether e is a deleted cluster whose copies are rebuilt and moved.
func (k *keeper) maintains(e *Entry) bool {
	return e.isKept() && k.roster.atSettingsLevel()
}

// needsCopying reports whether the members of a deleted cluster should run. They also run while a
// move waits for a machine, because only a leader can report which copies count. lost is
// moveCauses.lost.
func (k *keeper) needsCopying(e *Entry, machines []*machineStatus, lost ...string) bool {
	if !k.maintains(e) || !k.mayElect(e, machines, false) {
		return false
	}
	from := slices.Concat(lost, draining(k.catalog.view(), machines))
	for name := range successorNames(k.roster.rootMembers()) {
		from = append(from, name)
	}
	// The size is known only while the members run, so it must not decide whether they do.
	return e.MovingFrom != nil || lacksCopies(e, machines) || k.canVacate(e, machines, 0, from)
}

// canVacate reports whether a deleted cluster has data on one of the machines in from, and could be
// moved off them if its database had the given size.
func (k *keeper) canVacate(
	e *Entry, machines []*machineStatus, sizeBytes int64, from []string,
) bool {
	if !k.maintains(e) || !e.isHeldBy(from...) || !k.mayElect(e, machines, false) {
		return false
	}
	p := newPlanner(k.catalog.view(), machines, e, sizeBytes)
	_, err := p.choose(without(e.Machines, from...), len(e.Machines))
	return err == nil
}

// mayStartCopying applies maxCopying.
func (v *view) mayStartCopying() bool {
	count := 0
	for _, e := range v.sorted {
		if e.isCopying() && time.Since(e.CopyingSince).Abs() < maxJoinSlot {
			count++
		}
	}
	return count < maxCopying
}

// startCopying starts the members of a deleted cluster. The run counts as a move, so it is resumed
// after any interruption, and no machine that it may need is removed.
func (k *keeper) startCopying(e *Entry) error {
	next, err := k.catalog.change(k.ctx, func(v *view) (*Entry, error) {
		if v.entries[e.ID].Version != e.Version || !v.mayStartCopying() {
			return nil, nil
		}
		next := new(*e)
		if e.MovingFrom == nil {
			next = e.movedTo(e.Machines)
		}
		next.CopyingSince = time.Now().UTC()
		return next, nil
	})
	if next != nil && err == nil {
		k.log.Info("starting a deleted logical cluster to copy its data", "cluster", e.Name)
	}
	return err
}

// requestCopy starts a deleted cluster whose copy on this machine is missing.
func (k *keeper) requestCopy(e *Entry) error {
	if k.maintains(e) && k.catalog.view().mayStartCopying() &&
		k.needsCopying(e, k.roster.survey(k.ctx, statusQuery{Cluster: e.ID}, nil)) {
		return k.startCopying(e)
	}
	return nil
}

// keptFacts is factsOf for a deleted cluster. The store is named by its ID, because its name may be
// in use again.
func (k *keeper) keptFacts(e *Entry, machines []*machineStatus) health.Store {
	store := health.Store{Name: e.hexID(), Deleted: true}
	if rival := k.catalog.view().entries[e.DisplacedBy]; rival != nil {
		store.Members = append(store.Members, health.Absent("", health.Displaced, fmt.Sprintf(
			"%s has returned with the name or the port of %s (%x)", e.Name, rival.Name, rival.ID)))
	}
	for _, name := range k.roster.removedMachines(e) {
		store.Members = append(store.Members, health.Absent(name, health.DeletedCopyMissing,
			"the machine has been removed"))
	}
	// After an interrupted move, any of the files may be those of a learner.
	unverified := e.MovingFrom != nil && !e.isCopying() && k.needsCopying(e, machines)
	for _, s := range machines {
		if s.err != nil && !s.slow || !e.isHeldBy(s.name) {
			continue
		}
		c := s.Clusters[e.ID]
		member := health.Member{Name: s.name}
		switch {
		case s.slow:
			member = health.Unknown(s.name)
		case !s.lacksCopy(e) && !unverified:
		case !k.mayElect(e, machines, true):
			member = health.Absent(s.name, health.DeletedCopyMissing,
				"too few intact copies remain to rebuild it")
		case c.isFailing():
			member = health.Absent(s.name, health.CopyFailing, c.Problem)
		case e.isCopying() && time.Since(e.CopyingSince) > maxJoinSlot && !hasLeader(e, machines):
			member = health.Absent(s.name, health.CopyFailing, "the deleted cluster has no "+
				"leader: undelete and recover it, or delete it again with --keep 1s")
		default:
			member = health.Absent(s.name, health.CatchingUp,
				"the data of deleted cluster "+e.Name+" is being copied")
		}
		member.Stopped, member.HasLeader = !c.HasCopy && !s.slow, c.Member.GetHasLeader()
		store.Members = append(store.Members, member)
	}
	return store
}
