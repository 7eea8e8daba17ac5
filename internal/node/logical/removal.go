package logical

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/retry"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/replica/group"
)

// keptStartTime is how long a deleted cluster may take to start and elect a leader. It is shorter
// than the default timeout of a client.
const keptStartTime = 3 * time.Second

// RemovalGuard keeps the root from removing a member whose machine a logical cluster still needs.
// Its methods are safe for concurrent use.
type RemovalGuard struct {
	view   func() *view
	roster surveyor
	keeper *keeper
}

// checkLost rejects the removal of a stopped machine whose data a cluster without a leader may
// need.
func checkLost(v *view, machines []*machineStatus, machine string) error {
	for _, e := range v.sorted {
		if e.Phase == active && !hasLeader(e, machines) && slices.Contains(e.holders(), machine) {
			return rejected("logical cluster %s has no leader, and may need the data of member "+
				"%s: start the member or, if its data is lost, run \"kvorum recover --all\" on a "+
				"stopped machine, or give up the cluster with \"kvorum cluster delete %[1]s\"",
				e.Name, machine)
		}
	}
	return nil
}

// checkKept rejects the removal of a machine without which a cluster could not be undeleted.
func (g *RemovalGuard) checkKept(entries []*Entry, machine string) error {
	for _, e := range entries {
		if e.isKept() && slices.Contains(e.holders(), machine) &&
			(e.MovingFrom != nil || 2*(len(g.roster.removedMachines(e))+1) >= len(e.Machines)) {
			remedy := "run \"kvorum cluster drain " + machine + "\" while the cluster's " +
				"machines and a spare one are running"
			if !g.roster.atSettingsLevel() {
				remedy = "undelete it and drain the member"
			}
			return rejected("deleted logical cluster %s cannot be undeleted without member %s: "+
				"%s, or give up the data with \"kvorum cluster delete %x --keep 1s\"", e.Name,
				machine, remedy, e.ID)
		}
	}
	return nil
}

// canSpare reports whether e is a deleted cluster that does not need to hold up the removal of a
// machine. A running machine that has a successor first hands over its copy, unless that is stuck.
func (g *RemovalGuard) canSpare(e *Entry, machines []*machineStatus, machine string) bool {
	if !e.isKept() {
		return false
	}
	if e.MovingFrom != nil && g.staysEmpty(e, machines, machine) {
		return true
	}
	var handsOver, stuck bool
	for _, s := range machines {
		handsOver = handsOver || s.name == machine && s.outgoing && s.err == nil
		stuck = stuck || s.Clusters[e.ID].isFailing() ||
			s.err != nil && !s.slow && e.usesAny(s.name)
	}
	// Other machines that are being emptied may be removed at the same time, so they do not count.
	staying := without(e.Machines, append(draining(g.view(), machines), machine)...)
	copies, voters := countCopies(e, machines, staying, machine)
	return 2*copies > voters && (stuck || !handsOver)
}

// staysEmpty reports whether a machine confirms that it has no files of a deleted cluster, and will
// receive none, because the move leads away from it or has lost its quorum.
func (g *RemovalGuard) staysEmpty(e *Entry, machines []*machineStatus, machine string) bool {
	empty := false
	for _, s := range machines { // during a replacement, two have the name
		if s.name != machine {
			continue
		}
		if empty = s.Clusters[e.ID].NoFiles; !empty {
			return false
		}
	}
	canCopy := hasLeader(e, machines) || g.keeper.mayElect(e, machines, true)
	return empty && (!canCopy || !slices.Contains(e.Machines, machine))
}

// countCopies returns how many voters a deleted cluster can have when the leaving machine stops,
// and how many of them are known to be intact on the staying machines.
func countCopies(
	e *Entry, machines []*machineStatus, staying []string, leaving string,
) (copies, voters int) {
	leader := leaderOf(e, machines)
	if leader == nil {
		for _, s := range machines {
			// Once a move has begun, files can be those of a learner.
			c := s.Clusters[e.ID]
			if c.HasCopy && c.Member == nil && e.MovingFrom == nil && s.isAmong(staying) {
				copies++
			}
		}
		return copies, len(e.Machines)
	}
	ids := leader.Clusters[e.ID].Voters
	for _, s := range machines {
		c := s.Clusters[e.ID]
		switch votes := slices.Contains(ids, group.MemberID(c.Member.GetId())); {
		case votes && c.Member.Ready && s.isAmong(staying):
			copies++
		case !votes && s.name == leaving && c.Member != nil && !c.isFailing() &&
			len(e.holders()) > len(ids): // otherwise the learner replaces a voter
			voters++ // it may be promoted at any time
		}
	}
	return copies, voters + len(ids)
}

// isAmong reports whether s is one of the named machines, and is not being replaced.
func (s *machineStatus) isAmong(names []string) bool {
	return !s.outgoing && slices.Contains(names, s.name)
}

// surveyDependents returns the clusters other than those that can spare a machine. It waits briefly
// while a deleted cluster starts or elects a leader, because its copies are unknown until then.
func (g *RemovalGuard) surveyDependents(
	ctx context.Context, machine string,
) (entries []*Entry, machines []*machineStatus) {
	isStarting := func(e *Entry) bool {
		e = g.view().entries[e.ID] // it may have started during the survey
		return e != nil && e.isHeldBy(machine) && e.isCopying() &&
			(time.Since(e.CopyingSince).Abs() < keptStartTime || !hasLeader(e, machines))
	}
	for began := time.Now(); ; {
		entries = slices.Clone(g.view().sorted)
		machines = g.roster.survey(ctx, statusQuery{All: true, Capacity: true}, nil)
		entries = slices.DeleteFunc(entries, func(e *Entry) bool {
			return g.canSpare(e, machines, machine)
		})
		if !slices.ContainsFunc(entries, isStarting) || time.Since(began) > keptStartTime ||
			!retry.For(ctx, maxPollInterval) {
			return entries, machines
		}
	}
}

// CheckRemoval is the root's server.Hooks.CheckRemoval.
func (g *RemovalGuard) CheckRemoval(ctx context.Context, machine string, running bool) error {
	if len(g.view().entries) == 0 {
		return nil
	}
	entries, machines := g.surveyDependents(ctx, machine)
	if !running {
		return cmp.Or(checkLost(g.view(), machines, machine), g.checkKept(entries, machine))
	}
	// During a move, the machine has members that the entries no longer list.
	var hosted map[uint64]clusterStatus
	for _, s := range machines {
		if s.name != machine {
			continue
		}
		if hosted = s.Clusters; s.err != nil {
			return rejected("member %s did not report its logical clusters (%v): retry, or stop "+
				"it first", machine, s.err)
		}
	}
	var names []string
	var notCopied error
	for _, e := range entries {
		switch {
		case e.isHeldBy(machine) && g.keeper.needsCopying(e, machines):
			notCopied = errNotCopied(e)
		case e.usesAny(machine) || hosted[e.ID].Member != nil:
			names = append(names, e.Name)
		}
	}
	if len(names) == 0 {
		return cmp.Or(notCopied, g.checkKept(entries, machine))
	}
	return rejected("member %s hosts %s (%s): run \"kvorum cluster drain %s\" first", machine,
		textutil.Pluralize(len(names), "logical cluster"),
		command.Shorten(strings.Join(names, ", ")), machine)
}

// CheckReplacement is the root's server.Hooks.CheckReplacement.
func (g *RemovalGuard) CheckReplacement(ctx context.Context, leaving store.Member, now bool) error {
	v := g.view()
	if len(v.entries) == 0 {
		return nil
	}
	canceled := leaving.IsLearner && leaving.Replaces != 0
	handsOver := !canceled && g.roster.atSettingsLevel()
	if handsOver && !now {
		return nil
	}
	machines := g.roster.survey(ctx, statusQuery{All: true}, nil)
	for _, e := range v.sorted {
		if e.isKept() && e.isHeldBy(leaving.Name) {
			if err := g.checkKeptHandover(e, machines, leaving, canceled); err != nil {
				return err
			}
		}
		if e.Phase != active || !e.isHeldBy(leaving.Name) {
			continue
		}
		switch hosts, needed := dependence(e, machines, leaving.ID); {
		case handsOver && (hosts || needed):
			return rejected("logical cluster %s has not moved to the new machine yet: see "+
				"\"kvorum cluster status %[1]s\"", e.Name)
		case needed && canceled:
			return rejected("logical cluster %s has no quorum without the new machine %s: keep it "+
				"running until the replacement completes", e.Name, leaving.Name)
		case needed:
			return rejected("logical cluster %s has no quorum without member %s: run \"kvorum "+
				"cluster drain %[2]s\" first", e.Name, leaving.Name)
		}
	}
	return nil
}

// checkKeptHandover is CheckReplacement for a deleted cluster.
func (g *RemovalGuard) checkKeptHandover(
	e *Entry, machines []*machineStatus, leaving store.Member, canceled bool,
) error {
	others := slices.DeleteFunc(slices.Clone(machines), func(s *machineStatus) bool {
		return s.id == leaving.ID
	})
	copied := e.MovingFrom == nil && slices.ContainsFunc(others, func(s *machineStatus) bool {
		c := s.Clusters[e.ID]
		return s.name == leaving.Name && c.HasCopy && c.Member == nil
	})
	_, needed := dependence(e, machines, leaving.ID)
	switch {
	case copied:
		return nil
	case canceled && g.keeper.maintains(e) && g.keeper.mayElect(e, machines, true) &&
		(e.isCopying() && needed || !g.keeper.mayElect(e, others, true)):
		return rejected("deleted logical cluster %s has no quorum without the new machine %s: "+
			"keep it running until the replacement completes, or give up the data with \"kvorum "+
			"cluster delete %x --keep 1s\"", e.Name, leaving.Name, e.ID)
	case canceled, g.canSpare(e, machines, leaving.Name):
		return nil
	case g.keeper.maintains(e) && g.keeper.mayElect(e, machines, false):
		return errNotCopied(e)
	}
	return g.checkKept([]*Entry{e}, leaving.Name)
}

func errNotCopied(e *Entry) error {
	return rejected("the data of deleted logical cluster %s is still being copied: wait and see "+
		"\"kvorum cluster status %x\", or give up the data with \"kvorum cluster delete %[2]x "+
		"--keep 1s\"", e.Name, e.ID)
}

// dependence reports whether a machine may run a member of a cluster, and whether the cluster may
// lack a quorum without that machine.
func dependence(e *Entry, machines []*machineStatus, id group.MemberID) (hosts, needed bool) {
	voters, others := 0, 0
	for _, s := range machines {
		member := s.Clusters[e.ID].Member
		if s.id == id {
			hosts = s.err != nil || member.GetId() != 0
		}
		if member.GetReady() && member.Role != roleLearner {
			if voters++; s.id != id && member.HasLeader {
				others++
			}
		}
	}
	return hosts, others <= max(voters, len(e.Machines))/2
}
