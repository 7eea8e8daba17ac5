package restore

import (
	"context"
	"errors"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// Settings is the state that changes without a new revision.
type Settings struct {
	// Revision is that of the keys when the settings were read, or 0 if it is unknown.
	Revision int64
	Auth     auth.Table
	// Catalog holds the records of the logical clusters.
	Catalog map[uint64]string
	Witness Witness
	// Autopilot is set if the cluster has run with autopilot.
	Autopilot bool
	// Revocations has the certificate revocation lists in DER.
	Revocations [][]byte
}

func settingsOf(s *store.Store, cluster uint64) Settings {
	return Settings{
		s.Revision(), s.Auth().Table(), s.Catalog().Records,
		Witness{cluster, s.MemberTable().Witness}, s.Autopilot().HasRun(), s.Revocations(),
	}
}

// Evidence is a copy of a store that a job only compares with its source.
type Evidence interface {
	// latestAuth may create a temporary database in opts.Dir.
	latestAuth(ctx context.Context, opts store.Options) (laterAuth, error)
}

// laterAuth holds the last users and roles of some Evidence.
type laterAuth struct {
	auth.Table
	ancestry
	isCandidate bool
	// isLocal is set for a Directory, which the other members of a new cluster cannot see.
	isLocal     bool
	reached     int64             // a revision that the keys have reached, or 0 if it is unknown
	highest     int64             // of all histories in an Archive
	catalog     map[uint64]string // of an Archive
	revocations [][]byte
	// reachedErr is set if the revision of the Directory at path is unknown.
	reachedErr error
	path       string
}

// MetadataCopy is the Evidence in the data directory of a member that may be running.
type MetadataCopy struct {
	Path string
	// Revision is one that the member's cluster has reached, or 0 if it is unknown.
	Revision int64
}

func (d MetadataCopy) latestAuth(_ context.Context, opts store.Options) (laterAuth, error) {
	opts.Dir = datadir.StatePath(opts.FS, d.Path)
	table, err := store.ReadAuthCopy(opts)
	if errors.Is(err, os.ErrNotExist) { // no member of release 0.4.0 or later has run on it
		err = nil
	}
	found := laterAuth{Table: table, isLocal: true, path: d.Path, reached: d.Revision}
	// Without these, a Candidate has fewer proofs of its ancestry.
	id, _ := datadir.ReadIdentity(opts.FS, d.Path)
	found.cluster = id.Cluster
	if in, err := store.InspectCopy(store.Options{FS: opts.FS, Dir: opts.Dir}); err == nil {
		found.isRehearsal = in.Rehearsal
		found.add(table, in.Members, in.Catalog.Records)
	}
	return found, err
}

func (d Directory) latestAuth(ctx context.Context, opts store.Options) (laterAuth, error) {
	found, err := MetadataCopy{Path: d.Path}.latestAuth(ctx, opts)
	opts.Dir = datadir.StatePath(opts.FS, d.Path)
	if in, err := store.InspectCorrupt(store.Options{FS: opts.FS, Dir: opts.Dir}); err == nil {
		if !d.isUnused(opts.FS, in.Position) {
			found.reached = in.Revision
		}
	} else if !datadir.LacksDatabase(opts.FS, d.Path) {
		found.reachedErr = err
	}
	return found, err
}

// isUnused reports whether a directory whose database is at pos belongs to a cluster that has never
// formed, such as the result of a mistaken restore. No client has seen its revision.
func (d Directory) isUnused(fs vfs.FS, pos group.Position) bool {
	first := FirstPosition(nil).Index
	id, err := datadir.ReadIdentity(fs, d.Path)
	if err != nil || pos.Index != first || id.LogDir != "" { // a separate log may have moved
		return false
	}
	err = raftlog.Inspect(fs, id.LogPath(fs, d.Path), func(r raftlog.Record) error {
		if r.Type == "entry" && r.Index > uint64(first) {
			return errors.New("the log has entries")
		}
		return nil
	})
	return err == nil
}

func (a *Archive) latestAuth(ctx context.Context, opts store.Options) (laterAuth, error) {
	if empty, err := archive.IsEmpty(ctx, a.Store); empty || err != nil {
		return laterAuth{}, err
	}
	c, err := archive.Load(ctx, a.Store)
	if err != nil {
		return laterAuth{}, err
	}
	// A member that is restored late must find the same evidence as the others did.
	s := a.locate(c)
	var end archive.Mark
	if s.awaitsTarget {
		end = s.end
	}
	settings, err := a.settingsAt(ctx, opts, end)
	found := laterAuth{
		Table: settings.Auth, reached: settings.Revision, highest: s.Highest.Revision,
		catalog: settings.Catalog, revocations: settings.Revocations, path: a.String(),
	}
	found.cluster = settings.Witness.Cluster
	found.add(settings.Auth, nil, settings.Catalog)
	return found, err
}

// CompareWithKept adds the data that was moved aside in a data directory to j.Later.
func (j *Job) CompareWithKept(fs vfs.FS, dataDir string) {
	all, _ := datadir.ListKept(fs, dataDir, "") // the job reports an unusable directory
	for _, kept := range all {
		j.Later = append(j.Later, Candidate{Directory{Path: kept.Paths[0]}})
	}
}

// readEvidence reads j.Later. A copy that is unreadable must not prevent a recovery.
func (j *Job) readEvidence(ctx context.Context, opts store.Options) (all []laterAuth, _ error) {
	for _, other := range j.Later {
		found, err := other.latestAuth(ctx, opts)
		if found.reachedErr != nil {
			warnUnknownRevision(j.Plan, found.path, found.reachedErr)
		}
		if err != nil {
			j.Plan.Warn("%s", unknownChanges(err))
			found.Table = auth.Table{} // the revisions are still evidence
		}
		all = append(all, found)
		if err := datadir.Clear(opts.FS, opts.Dir); err != nil {
			return nil, err
		}
	}
	return all, nil
}
