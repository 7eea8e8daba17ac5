package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/migration/etcdmigrate"
	"github.com/kvorum/kvorum/internal/node/logical"
	"github.com/kvorum/kvorum/internal/server"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

// withInitialSnapshot makes a member restore --initial-snapshot if it bootstraps a cluster. A
// member that resumes or joins never reads the file. The revision increases by an amount that
// depends only on the file, so all initial members agree on it.
func (c *Config) withInitialSnapshot(ctx context.Context, member server.Config) server.Config {
	path := c.Entry.Snapshot
	if path == "" {
		return member
	}
	member.CreateDatabase = func(dir string, pos group.Position, members []store.Member) error {
		member.Logger.Info("restoring a snapshot for the new cluster", "file", path)
		job := restore.Job{
			Plan:   restore.NewPlan(),
			Source: &etcdmigrate.SnapshotFile{FS: member.FS, Path: path},
			Review: func(l *restore.Loaded) error { return checkPlainRestore(ctx, member, l) },
		}
		opts := member.RestoreOptions()
		opts.Dir = dir
		if err := job.CreateDatabase(ctx, opts, pos, members); err != nil {
			// Without %w, a corrupt or missing snapshot is not mistaken for a damaged member.
			return fmt.Errorf("--initial-snapshot %s: %v", path, err)
		}
		return nil
	}
	return member
}

// checkPlainRestore rejects the cases in which a restore involves more than one database.
func checkPlainRestore(ctx context.Context, member server.Config, l *restore.Loaded) error {
	const remedy = `: restore it with "kvorum import etcd-snapshot"`
	if clusters, err := logical.Entries(l.Outside.Catalog); err != nil || len(clusters) > 0 {
		return errors.New("the snapshot lists logical clusters" + remedy)
	}
	if member.Archive == nil {
		return nil
	}
	empty, err := archive.IsEmpty(ctx, member.Archive.Store)
	if err == nil && !empty {
		return errors.New("--archive has the backup of an earlier cluster" + remedy)
	}
	return err
}
