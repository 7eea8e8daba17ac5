package restore

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// GiveUp records what is lost with the copy of s in a stopped member's data directory. It reads
// only metadata, and accepts a corrupt copy.
func GiveUp(p *restoreplan.Plan, s *restoreplan.Store, fs vfs.FS, dir string) {
	opts, extent := store.Options{FS: fs, Dir: datadir.StatePath(fs, dir)}, "an unknown revision"
	hasDatabase := !datadir.LacksDatabase(fs, dir)
	if own, err := store.InspectCorrupt(opts); err == nil && own.Position.Index > 0 {
		extent = fmt.Sprintf("revision %d or later", own.Revision)
		warnLowerRevision(p, s, own.Revision, "restart the clients of "+s.Name)
	} else if err != nil && hasDatabase {
		warnUnknownRevision(p, dir, err)
	}
	loss := fmt.Sprintf("%s: this machine gives up its copy, at %s", s.Name, extent)
	const remedy = "check that revoked access stays revoked"
	if table, err := store.ReadAuthCopy(opts); table.Enabled {
		loss += ", with its users and roles: " + remedy
	} else if err != nil && !errors.Is(err, os.ErrNotExist) { // absent before release 0.4.0
		p.Warn("failed to read the users and roles in %s (%s): %s", dir,
			textutil.OneLine(err.Error()), remedy)
	}
	p.Losses = append(p.Losses, loss+".")
}

// warnUnknownRevision takes the place of warnLowerRevision for a copy that is unreadable.
func warnUnknownRevision(p *restoreplan.Plan, dir string, err error) {
	p.Warn("failed to read the revision of the copy in %s (%s): its clients may have seen later "+
		"revisions, so restart them", dir, textutil.OneLine(err.Error()))
}

// warnLowerRevision warns if a store resumes below a revision that its clients may have seen.
func warnLowerRevision(p *restoreplan.Plan, s *restoreplan.Store, reached int64, remedy string) {
	if s.NextRevision != 0 && s.NextRevision < reached {
		p.Warn("the old cluster reached revision %d, so its clients can miss changes and fencing "+
			"tokens go backward; %s", reached, remedy)
	}
}

// CreateClusters restores the logical clusters. The failure of one does not stop the others; it
// changes its action to Fail.
func CreateClusters(ctx context.Context, p *restoreplan.Plan, clustersDir string) error {
	for _, s := range p.Stores[1:] {
		if s.Action != restoreplan.Restore {
			continue
		}
		if err := s.Create(ctx, clustersDir); ctx.Err() != nil {
			return context.Cause(ctx)
		} else if err != nil {
			s.Action, s.Reason = restoreplan.Fail, textutil.OneLine(err.Error())
		}
	}
	for _, reserve := range p.Reservations {
		if err := reserve(clustersDir); err != nil {
			return err
		}
	}
	return nil
}
