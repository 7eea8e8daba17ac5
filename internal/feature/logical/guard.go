package logical

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// This file applies the decisions of removal.go to all clusters, and words their results.

// keptStartTime is how long a deleted cluster may take to start and elect a leader. It is shorter
// than the default timeout of a client.
const keptStartTime = 3 * time.Second

// RemovalGuard keeps the root from removing a member whose machine a logical cluster still needs.
// Its methods are safe for concurrent use.
type RemovalGuard struct {
	view     func() *view
	observe  func(context.Context, statusQuery) *observation
	upgraded func() bool
}

// CheckRemoval is the root's member.Hooks.CheckRemoval. It waits briefly while a deleted cluster
// starts or elects a leader, because its copies are unknown until then.
func (g *RemovalGuard) CheckRemoval(ctx context.Context, machine string, running bool) error {
	for began := time.Now(); len(g.view().entries) > 0; {
		o := g.observe(ctx, statusQuery{All: true, Capacity: true})
		dependents := slices.DeleteFunc(slices.Clone(o.sorted), func(e *Entry) bool {
			return o.canSpare(e, machine)
		})
		starting := slices.ContainsFunc(dependents, func(e *Entry) bool {
			e = g.view().entries[e.ID] // it may have started during the survey
			return e.isHeldBy(machine) && e.isCopying() &&
				(time.Since(e.CopyingSince).Abs() < keptStartTime || !hasLeader(e, o.machines))
		})
		if !starting || time.Since(began) > keptStartTime || !wait.For(ctx, maxPollInterval) {
			return o.checkRemoval(dependents, machine, running)
		}
	}
	return nil
}

// checkRemoval decides on a removal. entries omits the clusters that can spare the machine.
func (o *observation) checkRemoval(entries []*Entry, machine string, running bool) error {
	if !running {
		return cmp.Or(o.checkLost(machine), o.checkKept(entries, machine))
	}
	var reports map[uint64]clusterStatus
	for _, s := range o.machines {
		if s.name != machine {
			continue
		}
		if s.err != nil {
			return rejected("member %s did not report its logical clusters (%v): retry, or stop "+
				"it first", machine, s.err)
		}
		reports = s.Clusters
	}
	var hosted []string
	var notCopied error
	for _, e := range entries {
		switch v := o.vetoOnRunning(e, machine, reports[e.ID]); v {
		case stillHosted:
			hosted = append(hosted, e.Name)
		case stillCopying:
			notCopied = o.explain(v, e, machine)
		}
	}
	if len(hosted) == 0 {
		return cmp.Or(notCopied, o.checkKept(entries, machine))
	}
	return rejected("member %s hosts %s (%s): run \"kvorum cluster drain %s\" first", machine,
		textutil.Pluralize(len(hosted), "logical cluster"),
		command.Shorten(strings.Join(hosted, ", ")), machine)
}

// checkLost rejects the removal of a stopped machine whose data a cluster may need.
func (o *observation) checkLost(machine string) error {
	for _, e := range o.sorted {
		if o.mayNeedData(e, machine) {
			return rejected("logical cluster %s has no leader, and may need the data of member "+
				"%s: start the member or, if its data is lost, run \"kvorum recover --all\" on a "+
				"stopped machine, or give up the cluster with \"kvorum cluster delete %[1]s\"",
				e.Name, machine)
		}
	}
	return nil
}

// checkKept rejects the removal of a machine without which a cluster could not be undeleted.
func (o *observation) checkKept(entries []*Entry, machine string) error {
	for _, e := range entries {
		if v := o.vetoOfKept(e, machine); v != noVeto {
			return o.explain(v, e, machine)
		}
	}
	return nil
}

// CheckReplacement is the root's member.Hooks.CheckReplacement.
func (g *RemovalGuard) CheckReplacement(ctx context.Context, leaving store.Member, now bool) error {
	how := withoutHandover
	if leaving.IsLearner && leaving.Replaces != 0 {
		how = canceled
	} else if g.upgraded() {
		how = afterHandover
	}
	// A handover begins with the replacement, so it is checked only when the old machine leaves.
	if len(g.view().entries) == 0 || (how == afterHandover && !now) {
		return nil
	}
	o := g.observe(ctx, statusQuery{All: true})
	for _, e := range o.sorted {
		if v := o.vetoOnReplacement(e, leaving, how); v != noVeto {
			return o.explain(v, e, leaving.Name)
		}
	}
	return nil
}

// explain returns the error for a cluster's veto, with the remedy.
func (o *observation) explain(v veto, e *Entry, machine string) error {
	giveUp := "give up the data with \"kvorum cluster delete " + e.hexID() + " --keep 1s\""
	cannotUndelete := func(remedy string) error {
		return rejected("deleted logical cluster %s cannot be undeleted without member %s: %s, "+
			"or %s", e.Name, machine, remedy, giveUp)
	}
	switch v {
	case needsCopyForQuorum:
		if !o.upgraded {
			return cannotUndelete("undelete it and drain the member")
		}
		return cannotUndelete("run \"kvorum cluster drain " + machine + "\" while the cluster's " +
			"machines and a spare one are running")
	case needsLastCopy:
		return cannotUndelete("undelete it and recover it from this last copy")
	case stillCopying:
		return rejected("the data of deleted logical cluster %s is still being copied: wait and "+
			"see \"kvorum cluster status %x\", or %s", e.Name, e.ID, giveUp)
	case stillHosted:
		return rejected("logical cluster %s has not moved to the new machine yet: see "+
			"\"kvorum cluster status %[1]s\"", e.Name)
	case needsOldMachine:
		return rejected("logical cluster %s has no quorum without member %s: run \"kvorum "+
			"cluster drain %[2]s\" first", e.Name, machine)
	case needsNewMachine:
		if e.Deleted() {
			return rejected("deleted logical cluster %s has no quorum without the new machine "+
				"%s: keep it running until the replacement completes, or %s", e.Name, machine,
				giveUp)
		}
		return rejected("logical cluster %s has no quorum without the new machine %s: keep it "+
			"running until the replacement completes", e.Name, machine)
	}
	return violated(e, "each veto has a remedy")
}
