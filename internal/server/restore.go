package server

import (
	"context"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/replica/archive"
)

// Restore initializes cfg.DataDir from an archive, as a member of a new cluster. See
// restore.Member.
func Restore(
	ctx context.Context, cfg Config, from archive.Store, p archive.Point, keepRevisions bool,
	progress archive.Progress,
) (*restore.Result, error) {
	member, err := RestoreTarget(cfg, keepRevisions)
	if err != nil {
		return nil, err
	}
	return member.Restore(ctx, from, p, progress)
}

// RestoreTarget returns the member that Restore creates.
func RestoreTarget(cfg Config, keepRevisions bool) (restore.Member, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(true); err != nil {
		return restore.Member{}, err
	}
	place, members := cfg.migrationTarget(), cfg.members()
	return restore.Member{
		FS: cfg.FS, DataDir: cfg.DataDir, Name: cfg.Name, Members: members,
		Position: firstPosition(members), Store: place.Store, SegmentBytes: place.SegmentBytes,
		KeepRevisions: keepRevisions, Logger: cfg.Logger,
	}, nil
}

// mayContinueArchive reports whether this cluster may continue the archive of another cluster;
// newest is the latest point in that archive. That is allowed only if this cluster was restored
// from a backup, not if it started empty or was migrated from etcd.
func (s *Server) mayContinueArchive(newest archive.Mark) bool {
	have, err := s.dir.Read()
	if err != nil || have.Etcd != (datadir.Etcd{}) {
		return false
	}
	if began, known := parseInitialState(have.InitialState); known {
		return began.describe() != "empty"
	}
	// This member joined later. Detect a restore by its revision bump.
	return s.store.Revision() > int64(newest.Label)+restore.RevisionBump/2
}
