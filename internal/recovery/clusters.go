package recovery

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/feature/logical"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/ops/snapshotfile"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/archive"
)

// Clusters adds the logical clusters to the plan of a job.
type Clusters struct {
	Job *restore.Job
	// Member is the configuration of the root's member on this machine.
	Member member.Config
	// All is set if the logical clusters are to be restored.
	All bool
	// DryRun reads the backup of each one, so that the plan has all warnings.
	DryRun bool
	Show   snapshotfile.ProgressFunc
}

// CheckTarget rejects a restore of all clusters from a backup if the data directory still has
// copies of them, which may be newer.
func (c Clusters) CheckTarget() error {
	dir := c.Member.DataDir
	if !c.All || datadir.Started(vfs.Default, dir) { // the latter is rejected as not empty
		return nil
	}
	entries, err := logical.StoredEntries(vfs.Default, dir)
	if len(entries) > 0 {
		return usage.Errorf("%s holds logical clusters that may be newer than the backup: run "+
			"\"kvorum set-aside %[1]s --all\", or restore only the root", dir)
	}
	return err
}

// FromArchive plans the clusters of a root that has been loaded from an archive. They return to the
// same point in time.
func (c Clusters) FromArchive(ctx context.Context, l *restore.Loaded, root *restore.Archive) error {
	var point archive.Point
	if !root.Latest {
		point.Time = cmp.Or(root.Point.Time, l.Time)
	}
	records := l.Store.Catalog().Records
	entries, err1 := logical.Entries(records)
	later, err2 := logical.Entries(l.Outside.Catalog)
	known, err3 := c.withKept(slices.Concat(later, entries))
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	for _, e := range entries {
		switch {
		case e.Deleted():
			c.note(e, restoreplan.Skip, "deleted before the restore point; to bring it back, run "+
				"\"kvorum cluster create\" with --from-archive")
		case !e.Active():
		case c.All:
			tenant := e.TenantIn(known)
			job := &restore.Job{Source: &restore.Archive{
				Store: e.Archive(root.Store), Point: point, AtOrBefore: true,
			}}
			tenant.AddEvidence(ctx, job, e, root.Store)
			c.distribute(ctx, c.withRevocations(e, tenant, entries), tenant, job)
		default:
			c.leaveOut(e, "the data of logical clusters is left out, and this machine has no "+
				"record of them: pass --all")
		}
	}
	c.recordArchivePoint(ctx, entries, root.Store, point, cmp.Or(point.Time, l.Time))
	added := logical.Drains(l.Outside.Catalog)
	for _, e := range later {
		if records[e.ID] == "" {
			c.leaveOutLater(e, entries)
			added[e.ID] = e.Reserved().Record()
		}
	}
	return l.Store.ImportCatalog(added)
}

// FromSnapshots plans the clusters of a root that has been loaded from a snapshot. If c.All is set,
// dir is the directory with all snapshots.
func (c Clusters) FromSnapshots(ctx context.Context, l *restore.Loaded, dir string) error {
	entries, err1 := logical.Entries(l.Outside.Catalog)
	later, err2 := logical.Entries(l.LaterCatalog)
	known, err3 := c.withKept(slices.Concat(later, entries))
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	if err := c.recordSnapshotsPoint(entries, dir); err != nil {
		return err
	}
	if err := c.keepDrains(l, len(known) > 0); err != nil {
		return err
	}
	added := logical.Drains(l.Outside.Catalog)
	for _, e := range entries {
		if !c.All || !e.Active() {
			added[e.ID] = e.Reserved().Record()
			c.leaveOut(e, "a snapshot file has no data of logical clusters; their "+
				"clients are rejected unless another machine still has them, or until you run "+
				"\"kvorum cluster create\"")
			continue
		}
		added[e.ID] = e.Record()
		tenant := e.TenantIn(known)
		job := &restore.Job{Source: &migration.SnapshotFile{
			FS: vfs.Default, Path: snapshotfile.ClusterFile(dir, e.Name, e.ID),
		}}
		if f := c.Job.Fencing; f != nil && f.Archive != nil {
			tenant.AddEvidence(ctx, job, nil, f.Archive)
		}
		c.distribute(ctx, c.withRevocations(e, tenant, entries), tenant, job)
	}
	// All members must import the same catalog, but each may know of other later clusters.
	for _, e := range known {
		if l.Outside.Catalog[e.ID] != "" {
			continue
		}
		if c.leaveOutLater(e, entries); !c.mayMoveBack(e) {
			c.Job.Plan.Reservations = append(c.Job.Plan.Reservations, func(dir string) error {
				return e.Reserve(vfs.Default, dir)
			})
		}
	}
	return l.Store.ImportCatalog(added)
}

// keepDrains passes the drains since a snapshot on to the restored machine. They cannot go into the
// catalog, which must be the same on all members. The machine proposes them after its start.
func (c Clusters) keepDrains(l *restore.Loaded, hasClusters bool) error {
	if !c.All { // the list stays with the logical clusters, or is moved back with them
		return nil
	}
	dir := c.Member.DataDir
	kept, err := datadir.FindSetAside(vfs.Default, dir)
	var drains logical.LaterDrains
	if err == nil {
		drains, err = logical.FindLaterDrains(vfs.Default, []string{dir, kept}, l.LaterCatalog)
	}
	switch plan := c.Job.Plan; {
	case diskerr.IsTemporary(err):
		return err
	case err != nil:
		plan.Warn("failed to read the list of drained machines; repeat any drain since the "+
			"snapshot: %v", err)
	case drains.Found():
		plan.Reservations = append(plan.Reservations, func(dir string) error {
			return drains.Save(vfs.Default, dir)
		})
	case hasClusters && kept == "":
		plan.Losses = append(plan.Losses, "Machines that were drained since the snapshot may "+
			"receive logical clusters again: check \"kvorum cluster machines\".")
	}
	return nil
}

// withKept returns the newest version of each entry, including those that were set aside here.
func (c Clusters) withKept(entries []*logical.Entry) ([]*logical.Entry, error) {
	dir, err := datadir.FindSetAside(vfs.Default, c.Member.DataDir)
	if diskerr.IsTemporary(err) { // a revoked client name would be valid again
		return nil, err
	}
	if dir != "" {
		kept, err := logical.StoredEntries(disk.Rereading(vfs.Default), dir)
		if entries = slices.Concat(entries, kept); err != nil {
			c.Job.Plan.Warn("failed to check for revoked client names: %v", err)
		}
	}
	return logical.Entries(nil, entries...)
}

// withRevocations is logical.Tenant.Restrict, with its result in the plan.
func (c Clusters) withRevocations(
	e *logical.Entry, tenant logical.Tenant, restored []*logical.Entry,
) *logical.Entry {
	next, warning := tenant.Restrict(e, restored)
	if warning != "" {
		c.Job.Plan.Warn("%s: %s", e.Name, warning)
	}
	return next
}

// leaveOutLater plans a cluster that the backup lacks, unless its tenant returns under an earlier
// ID.
func (c Clusters) leaveOutLater(e *logical.Entry, restored []*logical.Entry) {
	if !c.All || !slices.ContainsFunc(e.TenantIn(restored), (*logical.Entry).Active) {
		c.leaveOut(e, "created after the restore point and left out; its clients are rejected "+
			"until you run \"kvorum cluster create\" with --from-archive")
	}
}

// mayMoveBack reports whether a cluster was set aside, although only the root is restored.
func (c Clusters) mayMoveBack(e *logical.Entry) bool {
	kept := datadir.LastSetAside(vfs.Default, c.Member.DataDir)
	return !c.All && kept != "" && e.IsStored(vfs.Default, kept)
}

// leaveOut plans a cluster that is not restored. It continues if this machine still has its entry.
func (c Clusters) leaveOut(e *logical.Entry, reason string) {
	// A dry run accepts a member's current directory, which the restore of all stores requires to
	// be set aside together with its logical clusters.
	awaitsSetAside := c.All && c.DryRun && datadir.Started(vfs.Default, c.Member.DataDir)
	switch kept := datadir.LastSetAside(vfs.Default, c.Member.DataDir); {
	case !e.Active():
	case e.IsStored(vfs.Default, c.Member.DataDir) && !awaitsSetAside:
		c.note(e, restoreplan.Keep, "not restored; the current data stays in place")
	case c.mayMoveBack(e):
		c.note(e, restoreplan.Skip, "set aside with --all, but not restored: restore all stores, "+
			"or move "+filepath.Join(kept, datadir.ClustersDir)+" back before you start the member")
	default:
		c.note(e, restoreplan.Skip, reason)
	}
}

// distribute assigns a cluster to one member of the new root. Every member makes the same choice.
func (c Clusters) distribute(
	ctx context.Context, e *logical.Entry, tenant logical.Tenant, job *restore.Job,
) {
	job.Highest.Raise(restore.Highest{Revision: tenant.RevisionFloor()})
	// The last data that was set aside may be the result of a mistaken restore.
	all, _ := datadir.ListKept(vfs.Default, c.Member.DataDir, "") // withKept reports the error
	for _, kept := range all {
		for _, cluster := range tenant {
			if dir, _ := cluster.MemberDir(vfs.Default, kept.Paths[0]); dir != "" {
				job.Later = append(job.Later, restore.Directory{Path: dir})
			}
		}
	}
	for _, name := range e.Machines {
		if c.Member.InitialCluster[name] == nil && !c.Job.Plan.Rehearsal {
			c.Job.Plan.Warn("logical clusters lack a copy until machine %s joins, or until you "+
				"run \"kvorum cluster drain %[1]s\"", name)
		}
	}
	seed := e.Seed(slices.Collect(maps.Keys(c.Member.InitialCluster)))
	if seed == c.Member.Name {
		c.restoreHere(ctx, e, job, c.DryRun)
	} else {
		c.note(e, restoreplan.Elsewhere, "restored by this command on member "+seed)
	}
}

// restoreHere completes the job that restores a cluster on this machine, and adds it to the plan.
// With preview, the source is read for the plan.
func (c Clusters) restoreHere(
	ctx context.Context, e *logical.Entry, job *restore.Job, preview bool,
) {
	whole, s := c.Job.Plan, c.note(e, restoreplan.Restore, "")
	job.Plan = &restoreplan.Plan{Stores: []*restoreplan.Store{s}, Rehearsal: whole.Rehearsal}
	job.Revisions, job.ReviveAccess = c.Job.Revisions, c.Job.ReviveAccess
	job.Highest.Raise(restore.Highest{Revision: max(e.FirstRevision, e.LastRevision)})
	if f := c.Job.Fencing; f == nil {
		job.Fencing = nil
	} else if job.Fencing == nil { // no survey has looked for the cluster's witness
		job.Fencing = &restore.Fencing{By: f.By, Provider: f.Provider, WitnessPath: f.WitnessPath}
	}
	if f := c.Job.Fencing; f != nil {
		job.Fencing.AllowUnfenced = f.AllowUnfenced
	}
	if f := c.Job.Fencing; f != nil && f.Archive != nil {
		job.Fencing.Archive = e.Archive(f.Archive)
		if whole.Stores[0].Action != restoreplan.Restore { // otherwise the root's fence includes it
			whole.Fences = append(whole.Fences, "the archive of "+e.Name)
		}
	}
	addWarnings := func() {
		for _, warning := range job.Plan.Warnings {
			whole.Warn("%s: %s", e.Name, warning)
		}
	}
	defer addWarnings()
	if err := c.estimate(ctx, job, preview); err != nil {
		s.Action, s.Reason = restoreplan.Fail, textutil.OneLine(err.Error())
	}
	s.Create = func(ctx context.Context, dir string) error {
		c.Show("restoring logical cluster %s", e.Name)
		defer addWarnings()
		return e.Recreate(ctx, job, c.Member, c.Job.Member, dir)
	}
}

// estimate fills in the plan of a cluster.
func (c Clusters) estimate(ctx context.Context, job *restore.Job, preview bool) error {
	if !preview {
		return job.Estimate(ctx)
	}
	dir, err := os.MkdirTemp("", "kvorum-dry-run-")
	if diskerr.IsTemporary(err) { // an estimate would accept what the restore rejects
		return err
	}
	if err != nil { // a pod may have no temporary directory; the result lists the losses too
		return job.Estimate(ctx)
	}
	defer os.RemoveAll(dir)
	opts := c.Member.RestoreOptions()
	opts.Dir = datadir.StatePath(opts.FS, dir)
	return job.DryRun(ctx, opts)
}

func (c Clusters) note(e *logical.Entry, a restoreplan.Action, reason string) *restoreplan.Store {
	return c.Job.Plan.Add(e.Name, a, reason)
}

// Copy is the data directory of a logical cluster's member.
type Copy struct {
	*logical.Entry
	Dir string
}

// Copies returns the copies in a machine's data directory.
func Copies(dataDir string) (all []Copy, err error) {
	stored, err := logical.StoredEntries(vfs.Default, dataDir)
	entries, _ := logical.Entries(nil, stored...) // it only sorts them
	for _, e := range entries {
		dir, failed := e.MemberDir(vfs.Default, dataDir)
		if err = cmp.Or(err, failed); dir != "" {
			all = append(all, Copy{e, dir})
		}
	}
	return all, err
}
