package logical

import (
	"context"

	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica/group"
)

// Only a leader writes the archive, and any member can acknowledge a write. The members of a
// deleted cluster therefore stop their clients first, and keep running until the archive has all
// of those writes.

// archiveProgress compares the writes of a member, or of a whole cluster, with its archive.
type archiveProgress struct {
	// Applied and Revision cover all acknowledged writes. Archived is the last restorable entry.
	Applied, Archived group.Index
	Revision          int64
	// Serving is set while further writes may be acknowledged.
	Serving bool
}

func (in *instance) archiveProgress() archiveProgress {
	index, revision := in.server.State().Applied()
	return archiveProgress{index, in.archivedIndex(), revision, true}
}

// archiveApplied is backup.Archiver.CatchUp for the applied entries.
func (in *instance) archiveApplied(ctx context.Context) bool {
	return in.node.Backup().CatchUp(ctx, in.server.State().Position().Index)
}

// archivedIndex returns the last entry that the member knows to be restorable, or 0.
func (in *instance) archivedIndex() group.Index {
	if s := in.node.Backup().Status(); s != nil {
		return s.Latest().Index
	}
	return 0
}

// archiveProgressOf combines the responses of all machines.
func archiveProgressOf(e *Entry, machines []*machineStatus) archiveProgress {
	all := archiveProgress{Revision: e.LastRevision}
	for _, s := range machines {
		p := s.Clusters[e.ID].Archive
		all.Applied, all.Archived = max(all.Applied, p.Applied), max(all.Archived, p.Archived)
		all.Revision, all.Serving = max(all.Revision, p.Revision), all.Serving || p.Serving
	}
	return all
}

// finishArchive stops the clients of a deleted cluster's member, and waits for the archive.
func (r *runner) finishArchive(in *instance, e *Entry) {
	in.serving.Store(false)
	in.node.StopClients()
	own := in.archiveProgress()
	own.Serving = false
	ctx, cancel := context.WithTimeout(r.ctx, archiveTimeout)
	defer cancel()
	backoff := wait.Backoff{Min: pollInterval, Max: maxPollInterval}
	for r.entry.Load().Phase == deleted {
		in.archiveApplied(ctx)
		own.Archived = in.archivedIndex()
		r.final.Store(new(own))
		all := archiveProgressOf(e, r.roster.survey(r.ctx, statusQuery{Cluster: e.ID}, nil))
		if !all.Serving && all.Archived >= all.Applied {
			return
		}
		if !backoff.Wait(ctx) {
			r.log.Warn("stopping a deleted logical cluster whose archive may lack the last writes",
				"revision", all.Revision)
			return
		}
	}
}

// awaitArchive returns the revision that a restore of a cluster's latest state must reach. While
// the cluster's members run, it waits up to archiveTimeout for them to archive that revision.
func (r *roster) awaitArchive(ctx context.Context, e *Entry) int64 {
	var want archiveProgress
	r.await(ctx, e, archiveTimeout, func(e *Entry, machines []*machineStatus) bool {
		now := archiveProgressOf(e, machines)
		if want.Applied == 0 || !e.live() { // a live cluster may never stop writing
			want = now
		}
		return membersOf(e, machines) == nil || e.live() && now.Archived >= want.Applied
	})
	return want.Revision
}
