package server

import (
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/replica/archive"
)

// RestoreTarget returns the member of a new cluster that cfg describes.
func RestoreTarget(cfg Config) (restore.Member, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(true); err != nil {
		return restore.Member{}, err
	}
	members := cfg.members()
	return restore.Member{
		DataDir: cfg.DataDir, Name: cfg.Name, Members: members, Position: firstPosition(members),
		Store: cfg.RestoreOptions(), SegmentBytes: cfg.Limits.SegmentBytes,
	}, nil
}

// RestoreOptions returns the options of a database that is restored within the memory budget.
func (c Config) RestoreOptions() store.Options {
	c = c.withDefaults()
	opts := c.migrationTarget().Store
	opts.FS, opts.Logger = c.FS, c.Logger
	if c.MemoryBudgetBytes > 0 {
		limitStore(&opts, c.MemoryLimits())
	}
	return opts
}

// Rehearsal reports whether the cluster, or its root, was restored as a rehearsal. It then has
// neither an archive nor a witness, because the flags are likely those of the original.
func (s *Server) Rehearsal() bool {
	l := s.cfg.Logical
	return s.store.MemberTable().IsRehearsal() || l != nil && l.Rehearsal != nil && l.Rehearsal()
}

// FormerArchive returns the archive that this member had before its last restart, if it now runs
// without one, and otherwise "".
func (s *Server) FormerArchive() string { return s.formerArchive }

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
