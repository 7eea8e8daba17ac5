package logical

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// This file takes the member of a logical cluster through the steps of package lifecycle.

const (
	// historyReport is the kind of the root's report that returns the log position of a member.
	historyReport = "logical-history"
	// maxOldDirectories limits the directories of failed members that are kept for one cluster.
	// Further members are not replaced.
	maxOldDirectories = 3
	// recovered and neverJoined are reasons for lifecycle.Facts.Superseded.
	recovered   = "a recovery has replaced this member's history"
	neverJoined = "the logical cluster has dropped this member before it received any data"
)

// start executes one plan for a machine on which no member of the cluster is running.
func (r *runner) start(e *Entry) error {
	numbers, err := r.files.numbers(e)
	if err != nil {
		return err
	}
	number := slices.Max(append(numbers, 1))
	dir := r.files.dataDir(e, number)
	failure := r.failure
	// After an undelete, a corrupt copy runs as well as it can, because it may be the last one.
	if e.isCopying() && r.scrubber.corrupt.Load() {
		failure = lifecycle.Failure{Err: datadir.ErrDamaged}
	}
	onDisk, id := lifecycle.ObserveDisk(r.files.fs, dir, "", failure)
	if onDisk.State == lifecycle.Damaged && failure.Err == nil {
		r.fail(onDisk.Err, false)
	}
	facts := r.observe(e, onDisk, id.Member, len(numbers))
	plan := lifecycle.Decide(facts)
	failed := plan.Action == lifecycle.Replace && onDisk.State != lifecycle.Removed
	old := oldFiles{r.files, r.log, dir, failed}
	switch {
	case plan.Action == lifecycle.Refuse:
		return fmt.Errorf("the member stopped: %w: check the disk, then restart this machine",
			plan.Err)
	case plan.Routine && facts.Unwanted && onDisk.State != lifecycle.Removed &&
		facts.Superseded == "":
		return nil // only a new entry ends this wait
	case plan.Routine:
		return waiting{errors.New(plan.String())}
	case plan.Action == lifecycle.Wait:
		return errors.New(plan.String())
	case plan.String() != r.logged:
		r.logged = plan.String()
		plan.Log(r.log)
	}
	r.resumed = plan.Action == lifecycle.Resume && onDisk.State != lifecycle.Usable
	cfg := r.resources.memberConfig(e, dir)
	switch plan.Action {
	case lifecycle.Retire:
		r.failure, r.superseded = lifecycle.Failure{}, ""
		if err = plan.Discard(old); err == nil {
			wait.Signal(r.wake) // the entry may list this machine
		}
		return err
	case lifecycle.Replace:
		return r.join(e, r.files.dataDir(e, number+1), func() error { return plan.Discard(old) })
	case lifecycle.Join:
		return r.join(e, dir, nil)
	case lifecycle.Bootstrap:
		if e.Phase != creating || facts.Founding.Pending != "" {
			return violated(e, "a quorum of the root confirms a creation before a bootstrap")
		}
		cfg.InitialCluster, cfg.InitialClusterToken = e.Founders, e.Token
		cfg.InitialClusterSet = true
	}
	return r.open(cfg)
}

// observe gathers the facts. directories is the number of the cluster's data directories.
func (r *runner) observe(
	e *Entry, onDisk lifecycle.Disk, id group.MemberID, directories int,
) lifecycle.Facts {
	f := lifecycle.Facts{
		Kind: lifecycle.Tenant, Repairs: true, Unwanted: !slices.Contains(e.Machines, r.name),
		Disk: onDisk, Timeout: lifecycle.NoTimeout, Superseded: r.superseded,
	}
	if r.failure.Err != nil {
		f.Waited = time.Since(r.failedAt)
	}
	hasRoot := r.roster.root() != nil
	founder := hasRoot && e.isFounder(r.name, r.roster.peerURLs()[r.name])
	inquiry := inquiryFor(f, founder)
	switch {
	case inquiry == noInquiry:
	case !hasRoot:
		f.Cluster.Err = errors.New("the root's member has not started yet")
	case inquiry == confirmCreation:
		f.Founding = lifecycle.Founding{Allowed: true, Pending: r.catalog.confirmEntry(r.ctx, e)}
	case inquiry == requestJoin:
		f.Cluster.Slot = lifecycle.Unlisted // the leader gives every request a new ID
	case inquiry == queryLeader:
		if leader, found := r.observeLeader(e); found {
			f = withLeader(f, e, id, leader)
		}
		f.Replacement = r.describeReplacement(e, judgeReplacement(f, directories))
	}
	return f
}

// describeReplacement returns a verdict as a fact, with the remedy for a refusal.
func (r *runner) describeReplacement(e *Entry, verdict replacementVerdict) lifecycle.Replacement {
	out := lifecycle.Replacement{Granted: verdict == replacementGranted}
	switch verdict {
	case noLeaderToJoin:
		out.Refusal = "the cluster has no leader: start its other machines"
	case tooManyReplacements:
		out.Refusal = fmt.Sprintf("it has been replaced %d times; check the disk, and delete the "+
			"old directories in %s", maxOldDirectories, r.files.clusterDir(e))
	}
	return out
}

// observeLeader returns what the cluster's leader reports, if there is one.
func (r *runner) observeLeader(e *Entry) (p bootstrap.LogPosition, found bool) {
	leader := leaderOf(e, r.roster.survey(r.ctx, statusQuery{Cluster: e.ID}, nil))
	if leader == nil {
		return p, false
	}
	data, err := r.roster.root().Reports.Report(r.ctx, leader.id, historyReport, encode(e.ID))
	found = err == nil && json.Unmarshal(data, &p) == nil && p.History != nil
	return p, found
}

// serveHistory is the Reporter of historyReport. The query is the ID of an entry.
func (h *hosted) serveHistory(id uint64) any {
	if in := h.runners.instance(id); in != nil {
		return in.server.Monitor.LogPosition()
	}
	return nil
}

// oldFiles implements lifecycle.Directory.
type oldFiles struct {
	files files
	log   *slog.Logger
	path  string
	// failed is set for a member whose database may still be open. Its directory stays in place,
	// and the replacement gets a higher number.
	failed bool
}

func (o oldFiles) Erase() error {
	err := o.files.remove(o.path)
	_ = o.files.fs.Remove(o.files.fs.PathDir(o.path)) // fails unless it is empty
	return err
}

func (o oldFiles) SetAside() error {
	if exists, err := disk.Exists(o.files.fs, o.path); o.failed || !exists {
		return err
	}
	former, err := SetAside(o.files.fs, o.path)
	if err == nil {
		o.log.Warn("moved the old files aside", "old-files", former)
	}
	return err
}
