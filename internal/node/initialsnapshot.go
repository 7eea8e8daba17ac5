package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

// Nothing records earlier restores of --initial-snapshot, so the revision comes from a clock. All
// initial members need the same one: the first selects it, and the others copy it from a peer.

// emptyRevision is the initial revision of a cluster that was not restored.
const emptyRevision = 1

// observeFirstRestore makes the initial members wait for the one with the lowest peer URL.
func (e joiner) observeFirstRestore(o *observation) {
	o.Founding.Snapshot = e.Entry.Snapshot != ""
	if !o.Founding.Snapshot || !o.Founding.Allowed || o.cluster != nil {
		return
	}
	first := slices.Min(slices.Concat(slices.Collect(maps.Values(e.Server.InitialCluster))...))
	if !slices.Contains(e.ownURLs(), first) {
		o.Founding.Pending = cmp.Or(o.Founding.Pending,
			"the member at "+first+" must restore the snapshot first")
	}
}

// initialState identifies the data with which a cluster began.
type initialState struct {
	revision int64
	hash     uint64 // 0 if it is unknown
	peer     string // the URL of the member that reported it
}

// check rejects a restored database that differs from the peer's. Without a Raft log, the directory
// still counts as empty. The handshake would come too late for that, and might stop the peer.
func (s initialState) check(hash uint64) error {
	if s.hash == 0 || s.hash == hash || s.revision == emptyRevision {
		return nil
	}
	return fmt.Errorf("the member at %s was restored from a different snapshot: start this member "+
		"again with that member's file. To give up the cluster's data for this file instead, "+
		"stop all members, and start each with it and a new, empty data directory", s.peer)
}

// findInitialState queries the peers, or selects a new revision if cluster is nil.
func (e joiner) findInitialState(
	ctx context.Context, cluster *bootstrap.Cluster,
) (initialState, error) {
	if cluster == nil {
		return initialState{revision: restoreplan.ClockRevision(time.Now())}, nil
	}
	at := []bootstrap.Address{cluster.Address()}
	for _, m := range cluster.Members {
		for _, u := range m.PeerURLs {
			at = append(at, bootstrap.Address{URL: u})
		}
	}
	for _, peer := range at {
		p, err := e.peerClient().Position(ctx, peer)
		if err == nil && p.Cluster == cluster.ID && p.InitialRevision != 0 {
			return initialState{p.InitialRevision, p.InitialHash, peer.URL}, nil
		}
	}
	return initialState{}, fmt.Errorf("no member of cluster %x has reported its initial "+
		"revision: start the other initial members, or replace this one with "+
		"\"kvorum member replace\"", cluster.ID)
}

// withInitialSnapshot makes a member restore --initial-snapshot if it bootstraps a cluster. A
// member that resumes or joins never reads the file, and neither does a late initial member of a
// cluster that began empty. cluster is nil if no peer is running.
func (e joiner) withInitialSnapshot(
	ctx context.Context, cfg member.Config, cluster *bootstrap.Cluster,
) member.Config {
	path := e.Entry.Snapshot
	if path == "" || cfg.Join != nil {
		return cfg
	}
	start, err := e.findInitialState(ctx, cluster)
	if err != nil {
		// The error matters only if the member has no database yet.
		failure := fmt.Errorf("--initial-snapshot %s: %w", path, err)
		cfg.CreateDatabase = func(string, group.Position, []store.Member) error {
			return failure
		}
		return cfg
	}
	// Before the first election, a peer that lacks the file must stop; see package handshake.
	if cluster != nil && cluster.IsUsed() && start.revision == emptyRevision {
		cfg.Logger.Warn("ignoring --initial-snapshot, because the cluster is already running "+
			"and was not restored", "file", path)
		return cfg
	}
	cfg.CreateDatabase = func(dir string, pos group.Position, members []store.Member) error {
		cfg.Logger.Info("restoring a snapshot for the new cluster", "file", path)
		job := restore.Job{
			Plan: restoreplan.New(), Revisions: restore.Revisions{Start: start.revision},
			Source: &migration.SnapshotFile{FS: cfg.FS, Path: path},
			Review: func(l *restore.Loaded) error {
				return cmp.Or(checkPlainRestore(ctx, cfg, l),
					e.revocationSettings().CheckSnapshot(l.Outside.Revocations))
			},
		}
		job.CompareWithKept(cfg.FS, cfg.DataDir)
		opts := cfg.RestoreOptions()
		opts.Dir = dir
		if err := job.CreateDatabase(ctx, opts, pos, members); err != nil {
			// Without %w, a corrupt or missing snapshot is not mistaken for a damaged member.
			return fmt.Errorf("--initial-snapshot %s: %v", path, err)
		}
		if err := start.check(job.Hash); err != nil {
			return fmt.Errorf("--initial-snapshot %s: %w", path, err)
		}
		for _, warning := range job.Plan.Warnings {
			cfg.Logger.Warn(warning)
		}
		return nil
	}
	return cfg
}

// checkPlainRestore rejects the cases in which a restore involves more than one database.
func checkPlainRestore(ctx context.Context, cfg member.Config, l *restore.Loaded) error {
	const remedy = `: restore it with "kvorum snapshot restore"`
	if listsClusters(l.Outside.Catalog) {
		return errors.New("the snapshot lists logical clusters" + remedy)
	}
	if cfg.Archive == nil {
		return nil
	}
	empty, err := archive.IsEmpty(ctx, cfg.Archive.Store)
	if err == nil && !empty {
		return errors.New("--archive has the backup of an earlier cluster" + remedy)
	}
	return err
}
