package member

import (
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/restore"
)

// RestoreTarget returns the member of a new cluster that cfg describes.
func RestoreTarget(cfg Config) (restore.Member, error) {
	cfg = cfg.WithDefaults()
	if err := cfg.validate(true); err != nil {
		return restore.Member{}, err
	}
	members := cfg.members()
	return restore.Member{
		DataDir: cfg.DataDir, Name: cfg.Name, Members: members,
		Position: restore.FirstPosition(members),
		Store:    cfg.RestoreOptions(), SegmentBytes: cfg.Limits.SegmentBytes,
	}, nil
}

// RestoreOptions returns the options of a database that is restored within the memory budget.
func (c Config) RestoreOptions() store.Options {
	c = c.WithDefaults()
	opts := c.StoreOptions()
	opts.FS, opts.Logger = c.FS, c.Logger
	if c.MemoryBudgetBytes > 0 {
		limitStore(&opts, c.MemoryLimits())
	}
	if c.SharesMachine {
		// The machine's other members keep running, and the restore is stopped if they run short of
		// memory. It therefore gets what a restore test gets.
		opts.IndexBytes /= 2
		opts.IndexBuildBytes /= 4
	}
	return opts
}

// Rehearsal reports whether the cluster, or its root, was restored as a rehearsal. It then has
// neither an archive nor a witness, because the flags are likely those of the original.
func (s *Server) Rehearsal() bool {
	return s.Local.MemberTable().IsRehearsal() || s.cfg.IsRehearsal != nil && s.cfg.IsRehearsal()
}
