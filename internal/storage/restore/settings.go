package restore

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica/archive"
)

// Settings is the state that changes without a new revision.
type Settings struct {
	Auth auth.Table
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
		s.Auth().Table(), s.Catalog().Records, Witness{cluster, s.MemberTable().Witness},
		s.Autopilot().HasRun(), s.Revocations(),
	}
}

// Evidence is a Directory or an Archive that a job only compares with its source.
type Evidence interface {
	// latestAuth may create a temporary database in opts.Dir.
	latestAuth(ctx context.Context, opts store.Options) (laterAuth, error)
}

// laterAuth holds the last users and roles of some Evidence.
type laterAuth struct {
	auth.Table
	mayBeOlder  bool
	reached     int64             // a revision of the keys that a Directory has reached, or 0
	catalog     map[uint64]string // of an Archive
	revocations [][]byte
	// reachedErr is set if the revision of the Directory at path is unknown.
	reachedErr error
	path       string
}

// reopenedBy is like reopenedAccess, but ignores a copy that is older than restored.
func (l laterAuth) reopenedBy(restored auth.Table) []string {
	if l.mayBeOlder && l.Revision < restored.Revision {
		return nil
	}
	return reopenedAccess(restored, l.Table)
}

func (d Directory) latestAuth(_ context.Context, opts store.Options) (laterAuth, error) {
	opts.Dir = datadir.StatePath(opts.FS, d.Path)
	table, err := store.ReadAuthCopy(opts)
	if errors.Is(err, os.ErrNotExist) { // no member of release 0.4.0 or later has run on it
		err = nil
	}
	found := laterAuth{Table: table, mayBeOlder: true, path: d.Path}
	if in, err := store.InspectCorrupt(store.Options{FS: opts.FS, Dir: opts.Dir}); err == nil {
		found.reached = in.Revision
	} else if !datadir.LacksDatabase(opts.FS, d.Path) {
		found.reachedErr = err
	}
	return found, err
}

func (a *Archive) latestAuth(ctx context.Context, opts store.Options) (laterAuth, error) {
	if empty, err := archive.IsEmpty(ctx, a.Store); empty || err != nil {
		return laterAuth{}, err
	}
	settings, err := a.settingsAt(ctx, opts, archive.Mark{})
	return laterAuth{
		Table: settings.Auth, catalog: settings.Catalog, revocations: settings.Revocations,
	}, err
}

// CompareWithKept adds the data that was moved aside in a data directory to j.Later.
func (j *Job) CompareWithKept(fs vfs.FS, dataDir string) {
	all, _ := datadir.ListKept(fs, dataDir, "") // the job reports an unusable directory
	for _, kept := range all {
		j.Later = append(j.Later, Directory{Path: kept.Paths[0]})
	}
}

// EstimateAccess adds the warnings about reopened access that follow from the metadata of
// directories. Loading the source repeats the comparison, and reports what is unreadable.
func (j *Job) EstimateAccess(ctx context.Context, fs vfs.FS) {
	read := func(source any) (table laterAuth, ok bool) {
		dir, ok := source.(Directory)
		if !ok {
			return table, false
		}
		table, err := dir.latestAuth(ctx, store.Options{FS: fs})
		return table, err == nil && table.Revision > 0
	}
	own, known := read(j.Source)
	for _, other := range j.Later {
		if later, ok := read(other); known && ok {
			for _, warning := range later.reopenedBy(own.Table) {
				j.Plan.Warn("%s", warning)
			}
		}
	}
}

// readEvidence reads j.Later. A copy that is unreadable must not prevent a recovery.
func (j *Job) readEvidence(ctx context.Context, opts store.Options) (all []laterAuth, _ error) {
	for _, other := range j.Later {
		found, err := other.latestAuth(ctx, opts)
		if found.reachedErr != nil {
			j.Plan.warnUnknownRevision(found.path, found.reachedErr)
		}
		if err != nil {
			j.Plan.Warn("%s", unknownChanges(err))
			found = laterAuth{reached: found.reached}
		}
		all = append(all, found)
		if err := datadir.Clear(opts.FS, opts.Dir); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// reopenedAccess describes the access that restored grants, and that had been closed by the time of
// latest.
func reopenedAccess(restored, latest auth.Table) (warnings []string) {
	switch {
	case !latest.Enabled:
		return nil
	case !restored.Enabled:
		return []string{"the restore leaves out a later change that enabled authentication, so " +
			"every client has full access: choose a later point, or enable it again at once"}
	}
	for _, kind := range []struct {
		noun  string
		names []string
	}{
		{"users", changed(restored.Users, latest.Users)},
		{"roles", changed(restored.Roles, latest.Roles)},
	} {
		if len(kind.names) > 0 {
			warnings = append(warnings, fmt.Sprintf("the restore leaves out later changes or "+
				"deletions of the %s %q, so revoked access may work again: repeat those changes",
				kind.noun, kind.names))
		}
	}
	return warnings
}

// changed returns the names of the users or roles in before that after lacks, or has in another
// form.
func changed[T interface {
	proto.Message
	GetName() []byte
}](before, after []T) (names []string) {
	byName := make(map[string]T, len(after))
	for _, m := range after {
		byName[string(m.GetName())] = m
	}
	for _, m := range before {
		if name := string(m.GetName()); !proto.Equal(m, byName[name]) {
			names = append(names, name)
		}
	}
	return names
}
