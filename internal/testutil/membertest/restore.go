package membertest

import (
	"context"

	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/replica/archive"
)

// Restore runs a job that creates the data directory of cfg.
func Restore(ctx context.Context, cfg member.Config, j *restore.Job) (*restoreplan.Store, error) {
	target, err := member.RestoreTarget(cfg)
	if err != nil {
		return nil, err
	}
	j.Plan = restoreplan.New()
	return j.Plan.Stores[0], target.Create(ctx, j)
}

// ArchiveResult describes a restore from an archive.
type ArchiveResult struct {
	*restoreplan.Store
	*archive.Restored
}

// RestoreArchive restores a point of an archive. Unless keep is set, the revision is bumped.
func RestoreArchive(
	ctx context.Context, cfg member.Config, from archive.Store, p archive.Point, keep bool,
) (ArchiveResult, error) {
	source := &restore.Archive{Store: from, Point: p}
	done, err := Restore(ctx, cfg,
		&restore.Job{Source: source, Revisions: restore.Revisions{Exact: keep}})
	return ArchiveResult{done, source.Restored}, err
}
