package server

import (
	"github.com/kvorum/kvorum/internal/migration/etcdmigrate"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
)

// ImportEtcdBumped is like [ImportEtcd], but also raises the revision by bump.
func ImportEtcdBumped(
	cfg Config, from *etcdsnap.Reader, bump int64, progress func(revisions int64),
) (*etcdmigrate.ImportResult, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(true); err != nil {
		return nil, err
	}
	members := cfg.members()
	return cfg.migrationTarget().ImportBumped(members, firstPosition(members), from, bump, progress)
}
