package restore

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/replica/group"
)

// syncBytes is the number of bytes after which restored data is written back to disk. It can be
// large, because no Raft log uses the disk yet.
const syncBytes = 4 << 20

// Source is a copy of one store's data.
type Source interface {
	// String returns the location.
	String() string
	// Describe reads only metadata. It returns an error if Load would not find the data.
	Describe(context.Context) (Extent, error)
	// Load creates a database in the empty directory opts.Dir.
	Load(ctx context.Context, opts store.Options) (*Loaded, error)
}

// Extent describes how far the data of a Source reaches.
type Extent struct {
	// Time and Revision identify the selected state. Either is zero if it is unknown.
	Time     time.Time
	Revision int64
	// Highest covers all states that the source has a record of.
	Highest Highest
}

// Highest holds the highest numbers that the former cluster is known to have used.
type Highest struct {
	Revision int64
	Index    group.Index
	Term     group.Term
}

// Raise includes other in h.
func (h *Highest) Raise(other Highest) {
	h.Revision = max(h.Revision, other.Revision)
	h.Index, h.Term = max(h.Index, other.Index), max(h.Term, other.Term)
}

// Loaded is the open database that a Source has created.
type Loaded struct {
	Extent
	Store *store.Store
	// Cluster is the ID of the former cluster, or 0 if it is unknown.
	Cluster uint64
	// Outside describes settings that the source has a record of, but that are not in Store, such
	// as those of a later point in time.
	Outside Settings
	// LaterCatalog is set by the job, from an archive in Job.Later. Unlike Outside, it can differ
	// between the members of the new cluster.
	LaterCatalog map[uint64]string
	Warnings     []string
	// Salvaged is nil unless the source is corrupt.
	Salvaged *restoreplan.Salvaged
	// Reopens is set by the job if Store grants access that a later state had revoked, which
	// requires Job.ReviveAccess.
	Reopens bool
	// Reached is set by the job to the highest revision that any source or evidence has reached.
	Reached int64
	// outsideErr is set if the source has a later state, whose settings are unreadable.
	outsideErr error
}

// SafeBump returns a Revisions.Bump that exceeds l.Reached, or 0 if there is none.
func (l *Loaded) SafeBump() int64 {
	safe, _ := Revisions{}.next(l.Revision, l.Reached)
	return max(safe-l.Revision, 0)
}

// Job is the recovery of one store.
type Job struct {
	// Plan must be set. The job fills in its first store, and restores the others.
	Plan      *restoreplan.Plan
	Source    Source
	Revisions Revisions
	// Highest is the evidence of other sources. The job adds that of Source.
	Highest Highest
	// Archived is the highest revision in a tenant's latest archive, or 0.
	Archived int64
	// Later lists other copies of the store that may be newer than Source.
	Later []Evidence
	// ReviveAccess restores the users and roles of Source even if later ones are known.
	ReviveAccess bool
	// HasPeers is set if other members of the new cluster are restored separately. The result must
	// then not depend on this machine's directories, or on the time.
	HasPeers bool
	// Fencing is nil if the former cluster is not fenced.
	Fencing *Fencing
	// Review, if set, is called when the source has been read, and nothing else has changed. It may
	// add to the plan and to the catalog. An error ends the job.
	Review func(*Loaded) error
	// ClustersPoint may be set by Review. A new member records it in its identity.
	ClustersPoint ClustersPoint

	// Member is set to the ID of the local member, before the logical clusters are restored.
	Member group.MemberID
	// Lineage is set to the lineage ID of the result.
	Lineage string
	// Hash is set to the rolling hash of the result.
	Hash uint64
}

// Estimate fills in the plan from the metadata of the source.
func (j *Job) Estimate(ctx context.Context) error {
	extent, err := j.Source.Describe(ctx)
	if err != nil {
		return err
	}
	return j.decide(extent)
}

// DryRun reads the source into the temporary directory opts.Dir, and stops after the review.
func (j *Job) DryRun(ctx context.Context, opts store.Options) error {
	loaded, err := j.load(ctx, opts)
	if err != nil {
		return err
	}
	return loaded.Store.Close()
}

// decide sets the point, the next revision and the fences.
func (j *Job) decide(e Extent) (err error) {
	j.Highest.Raise(e.Highest)
	s := j.Plan.Stores[0]
	s.Source, s.Time, s.Revision = j.Source.String(), e.Time, max(e.Revision, 1)
	s.NextRevision, err = j.Revisions.next(s.Revision, j.Highest.Revision)
	j.Plan.Fences = j.Fencing.describe()
	return err
}

// load reads the source and has the plan reviewed. The caller must close the database. A
// plan that is impossible or rejected is datadir.Declined, and so leaves nothing behind.
func (j *Job) load(ctx context.Context, opts store.Options) (*Loaded, error) {
	opts.StageSyncBytes, opts.ValueCacheBytes = syncBytes, 1 // no reads, so no value cache
	later, err := j.readEvidence(ctx, opts)
	if err != nil {
		return nil, err
	}
	l, err := j.Source.Load(ctx, opts)
	if err != nil {
		return nil, err
	}
	if err = j.assess(l, later); err == nil && j.Revisions.Exact {
		err = j.Fencing.checkRevision(ctx, j.Plan, j.Archived)
	}
	if err == nil && j.Review != nil {
		err = j.Review(l)
	}
	if err != nil && ctx.Err() == nil {
		err = datadir.Declined{Err: err}
	}
	if err == nil {
		// A restore of an earlier point must not readmit the certificates that were revoked since.
		lists := slices.Concat(l.Store.Revocations(), l.Outside.Revocations)
		for _, other := range later {
			lists = append(lists, other.revocations...)
		}
		err = writeRevocations(opts.FS, opts.Dir, lists)
	}
	if err == nil {
		return l, nil
	}
	return nil, errors.Join(err, l.Store.Close())
}

// assess fills in the plan from the database. It is the one place that compares the access and the
// revisions of the result with those that clients have seen.
func (j *Job) assess(l *Loaded, later []laterAuth) error {
	if err := j.keepAccess(l, later); err != nil {
		return err
	}
	own, s := settingsOf(l.Store, l.Cluster), j.Plan.Stores[0]
	j.Fencing.AddWitness(own.Witness, l.Outside.Witness)
	l.Revision = l.Store.Revision()
	var reached int64
	for _, other := range later {
		reached = max(reached, other.reached, other.highest)
		if !other.isLocal || !j.HasPeers {
			j.Highest.Raise(Highest{Revision: max(other.reached, other.highest)})
		}
		if other.catalog != nil {
			l.LaterCatalog = other.catalog
		}
	}
	if err := j.decide(l.Extent); err != nil {
		return err
	}
	l.Reached = max(reached, j.Highest.Revision)
	s.Salvaged = l.Salvaged
	s.Contents = &restoreplan.Contents{
		Keys: l.Store.Keys(), Leases: l.Store.LeaseCount(), Users: len(own.Auth.Users),
		Roles: len(own.Auth.Roles), Auth: own.Auth.Enabled,
	}
	for _, warning := range l.Warnings {
		j.Plan.Warn("%s", warning)
	}
	if start := j.Revisions.Start; start != 0 && s.NextRevision != start {
		j.Plan.Warn("the snapshot's revision is ahead of the clock, so an earlier restore may " +
			"have used the same revisions; check the clock and restart the clients")
	}
	warnLowerRevision(j.Plan, s, l.Reached, fmt.Sprintf("if this cluster replaces it, raise the "+
		"revision on every member (for a snapshot, with --bump-revision %d)", l.SafeBump()))
	return nil
}

// continuation returns the position and the lineage ID of a cluster that keeps its ID and resumes
// with one member. The lineage ID shuts out the former members. The index jumps as the revision
// does, so that the archive cannot mistake the new Raft log for a part of the old one.
func (j *Job) continuation(self group.MemberID) (group.Position, string) {
	index := j.Highest.Index + restoreplan.RevisionBump
	return group.Position{
		Index: index, ConfigIndex: index, Term: j.Highest.Term + 1,
		Config: group.Configuration{Voters: []group.MemberID{self}},
	}, rand.Text()
}

// prepare takes all steps between the review and the commit, and closes the database.
func (j *Job) prepare(
	ctx context.Context, l *Loaded, pos group.Position, members []store.Member,
	lineage, clustersDir string,
) error {
	if j.Lineage = lineage; j.Plan.Rehearsal {
		j.Lineage = store.RehearsalLineage + lineage
	}
	s := j.Plan.Stores[0]
	err := l.Store.ResetAsNewCluster(pos, members, s.NextRevision-s.Revision, j.Lineage)
	j.Hash = l.Store.Hash()
	if err = errors.Join(err, l.Store.Close(), context.Cause(ctx)); err != nil {
		return err
	}
	// The witness decides between two recoveries, so it comes before any other change.
	if err := j.Fencing.fenceWitnesses(ctx, j.Plan); err != nil {
		return err
	}
	if err := CreateClusters(ctx, j.Plan, clustersDir); err != nil {
		return err
	}
	return cmp.Or(j.Fencing.fenceArchive(ctx, j.Plan), context.Cause(ctx))
}
