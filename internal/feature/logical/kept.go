package logical

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/integrity"
	"github.com/kvorum/kvorum/internal/raft/quorum"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/level"
)

// This file keeps the copies of deleted clusters. Whenever a live cluster would copy its data to a
// machine, a deleted one runs without clients until the same has happened. A machine that lacks its
// own copy starts that run, so an intact cluster costs no queries. The janitor starts the runs for
// moves, and ends all of them.

// maxCopying limits the deleted clusters that run at the same time. Like a learner, each counts for
// at most maxJoinSlot.
const maxCopying = 8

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

// electorate is the set of machines whose copies mayElect counts.
type electorate int

const (
	runningMachines electorate = iota
	anyMachines                // also those that are down, which may return with a copy
)

// mayElect reports whether the machines have enough copies of a deleted cluster for a quorum.
func (o *observation) mayElect(e *Entry, counted electorate) bool {
	copies, voters := 0, len(e.Machines)
	for _, s := range o.machines {
		mayHaveCopy := s.slow || (counted == anyMachines && s.err != nil)
		if e.isHeldBy(s.name) && (s.Clusters[e.ID].HasCopy || mayHaveCopy) {
			copies++
		}
	}
	if e.MovingFrom != nil {
		voters = min(voters, len(e.MovingFrom))
	}
	return quorum.Reached(copies, voters, o.witness)
}

// maintains reports whether e is a deleted cluster whose copies are rebuilt and moved.
func (o *observation) maintains(e *Entry) bool { return e.isKept() && o.upgraded }

// needsCopying reports whether the members of a deleted cluster should run. They also run while a
// move waits for a machine, because only a leader can report which copies count. lost is
// moveCauses.lost.
func (o *observation) needsCopying(e *Entry, lost ...string) bool {
	if !o.maintains(e) || !o.mayElect(e, runningMachines) {
		return false
	}
	from := slices.Concat(lost, o.draining(), slices.Collect(maps.Keys(o.successors)))
	// The size is known only while the members run, so it must not decide whether they do.
	return e.MovingFrom != nil || lacksCopies(e, o.machines) || o.canVacate(e, 0, from)
}

// canVacate reports whether a deleted cluster has data on one of the machines in from, and could be
// moved off them if its database had the given size.
func (o *observation) canVacate(e *Entry, sizeBytes int64, from []string) bool {
	if !o.maintains(e) || !e.isHeldBy(from...) || !o.mayElect(e, runningMachines) {
		return false
	}
	p := newPlanner(o.view, o.machines, e, sizeBytes)
	_, err := p.choose(without(e.Machines, from...), len(e.Machines))
	return err == nil
}

// mayStartCopying applies maxCopying.
func (v *view) mayStartCopying(now time.Time) bool {
	count := 0
	for _, e := range v.sorted {
		if e.isCopying() && now.Sub(e.CopyingSince).Abs() < maxJoinSlot {
			count++
		}
	}
	return count < maxCopying
}

// startCopying returns the entry that starts the members of a deleted cluster, or nil. The run
// counts as a move, so it is resumed after any interruption, and keeps its machines in the root.
func (o *observation) startCopying(e *Entry, lost ...string) (next *Entry, why string) {
	if !o.needsCopying(e, lost...) || !o.mayStartCopying(o.now) {
		return nil, ""
	}
	next = new(*e)
	if e.MovingFrom == nil {
		next = e.movedTo(e.Machines)
	}
	next.CopyingSince = o.now.UTC()
	return next, "starting a deleted logical cluster to copy its data"
}

// requestCopy starts a deleted cluster whose copy on this machine is missing.
func (c *catalog) requestCopy(e *Entry) error {
	if c.roster.atSettingsLevel() && c.view().mayStartCopying(time.Now()) {
		if next, why := c.observe(c.ctx, statusQuery{Cluster: e.ID}).startCopying(e); next != nil {
			return c.advance(e, next, why)
		}
	}
	return nil
}

// keptFacts is factsOf for a deleted cluster. The store is named by its ID, because its name may be
// in use again.
func (o *observation) keptFacts(e *Entry) health.Store {
	facts := health.Store{Name: e.hexID(), Deleted: true}
	if rival := o.entries[e.DisplacedBy]; rival != nil {
		why := fmt.Sprintf("with the name or the port of %s (%x)", rival.Name, rival.ID)
		if rival.ID == e.ID {
			why = "from another root, after this root deleted it; there is no other cluster"
		}
		facts.Members = []health.Member{health.Absent("", health.Displaced, e.Name+" has returned "+
			why)}
	}
	for _, name := range unlisted(e.Machines, o.machines) {
		facts.Members = append(facts.Members, health.Absent(name, health.DeletedCopyMissing,
			"the machine has been removed"))
	}
	// After an interrupted move, any of the files may be those of a learner.
	unverified := e.MovingFrom != nil && !e.isCopying() && o.needsCopying(e)
	for _, s := range o.machines {
		if s.err != nil && !s.slow || !e.isHeldBy(s.name) {
			continue
		}
		c := s.Clusters[e.ID]
		member := health.Member{Name: s.name}
		switch {
		case s.slow:
			member = health.Unknown(s.name)
		case !s.lacksCopy(e) && !unverified:
		case !o.mayElect(e, anyMachines):
			member = health.Absent(s.name, health.DeletedCopyMissing,
				"too few intact copies remain to rebuild it")
		case c.isFailing():
			member = health.Absent(s.name, health.CopyFailing, c.Problem)
		case e.isCopying() && o.now.Sub(e.CopyingSince) > maxJoinSlot && !hasLeader(e, o.machines):
			member = health.Absent(s.name, health.CopyFailing, "the deleted cluster has no "+
				"leader: undelete and recover it, or delete it again with --keep 1s")
		default:
			member = health.Absent(s.name, health.CatchingUp,
				"the data of deleted cluster "+e.Name+" is being copied")
		}
		member.Stopped, member.HasLeader = !c.HasCopy && !s.slow, c.Member.GetHasLeader()
		facts.Members = append(facts.Members, member)
	}
	return facts
}

// scrubber verifies the files of a deleted cluster, which has no running member to do that. A
// corrupt copy counts as missing, and is rebuilt.
type scrubber struct {
	env
	// corrupt is the result of the last scrub, until a member is opened.
	corrupt atomic.Bool

	// These belong to runner.run. cancel is nil unless the scrubber is started.
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// start begins the periodic scrubs, unless they have begun or there is no copy.
func (s *scrubber) start(ctx context.Context, e *Entry) {
	if s.cancel != nil || !s.files.hasCopy(e) {
		return
	}
	ctx, s.cancel = context.WithCancel(ctx)
	s.running.Go(func() {
		integrity.Schedule(ctx, s.cfg.Root.Tuning.CorruptCheckTime,
			func(context.Context) error { return s.scrub(ctx, e) })
	})
}

func (s *scrubber) scrub(ctx context.Context, e *Entry) error {
	dir, err := s.files.memberDir(e)
	if dir != "" {
		err = integrity.ScrubStopped(ctx, s.files.fs, dir)
	}
	switch {
	case ctx.Err() != nil:
	case err == nil:
		s.corrupt.Store(false)
	case !errors.Is(err, store.ErrDamaged) && !datadir.IsLogLost(err):
		s.log.Warn("scrub failed; retrying", "error", err)
	case !s.corrupt.Swap(true):
		s.log.Error("found corruption in the copy of a deleted logical cluster", "error", err)
	}
	return err
}

// stop returns once no file is being read.
func (s *scrubber) stop() {
	if s.cancel != nil {
		s.cancel()
		s.running.Wait()
		s.cancel = nil
	}
}

// hasCopy reports whether the machine has a usable copy of a deleted cluster.
func (r *runner) hasCopy(e *Entry) bool { return !r.scrubber.corrupt.Load() && r.files.hasCopy(e) }

// renameKeptLog renames the segments of a deleted cluster, which has no open Raft log to do that.
// The root's feature level applies, because that of the cluster cannot rise while it is stopped.
func (r *runner) renameKeptLog(e *Entry) {
	root := r.roster.root()
	if r.logRenamed || root == nil || root.Local.FeatureLevel() < level.SegmentNames {
		return
	}
	r.logRenamed = true
	r.scrubber.stop() // it would take a renamed segment for a lost one
	dir, err := r.files.memberDir(e)
	if dir != "" {
		err = datadir.RenameClosedLogs(r.files.fs, dir)
	}
	if err != nil {
		r.log.Warn("failed to rename the Raft log segments of a deleted logical cluster; exclude "+
			"them from any cleanup of *.log files", "error", err)
	}
}
