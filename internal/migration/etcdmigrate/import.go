package etcdmigrate

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// ErrNoDiskSpace is returned, wrapped with a remedy, if the disk is too full for an import or a
// migration.
var ErrNoDiskSpace = errors.New("not enough disk space")

// MaxBump limits a bumped revision, so that later writes cannot overflow it.
const MaxBump = 1 << 62

// ImportResult describes a completed import.
type ImportResult struct {
	Contents
	// Revision is the latest revision, and Compacted is the compaction revision.
	Revision, Compacted int64
	ClusterID           uint64
	MemberID            group.MemberID
}

// Import creates the data directory of a member of a new cluster from an etcd snapshot. The
// directory must be empty or not exist, and at is the initial Raft position. Every member of the
// cluster must be imported from the same file. The directory appears only when it is complete and
// durable, and the remains of an interrupted import are replaced by the next one. progress, if not
// nil, is called periodically with the number of revisions imported.
func (p Target) Import(
	members []store.Member, at group.Position, from *etcdsnap.Reader,
	progress func(revisions int64),
) (*ImportResult, error) {
	return p.ImportBumped(members, at, from, 0, progress)
}

// ImportBumped is like Import, with a revision bump. If bump is positive, the revision is increased
// by that amount and all earlier revisions are compacted. Fencing tokens then keep increasing, and
// watches from the old cluster fail.
func (p Target) ImportBumped(
	members []store.Member, at group.Position, from *etcdsnap.Reader, bump int64,
	progress func(revisions int64),
) (*ImportResult, error) {
	im := &importer{from: from, bump: bump, progress: progress}
	im.result.ClusterID = membership.ClusterID(members)
	for _, m := range members {
		if m.Name == p.Name {
			im.result.MemberID = m.ID
		}
	}
	err := datadir.Make(p.FS, p.DataDir, func(dir *datadir.Dir) error {
		return im.fillDir(p, dir, members, at)
	})
	if err != nil {
		return nil, err
	}
	return &im.result, nil
}

// fillDir populates a directory that this import has locked.
func (im *importer) fillDir(
	p Target, dir *datadir.Dir, members []store.Member, at group.Position,
) error {
	if err := p.checkDiskSpace(dir.Path(), im.from.SizeBytes()); err != nil {
		return fmt.Errorf("%w: free up disk space, or specify another directory with --data-dir",
			err)
	}
	id := datadir.Identity{Cluster: im.result.ClusterID, Member: im.result.MemberID, Name: p.Name}
	if err := dir.Write(id); err != nil { // not Complete yet, so a start would discard it
		return err
	}
	if err := im.createDatabase(p.storeOptions(dir), at, members); err != nil {
		return err
	}
	log, err := raftlog.Create(raftlog.Options{
		FS: p.FS, Dir: dir.LogPath(), Logger: p.Logger,
		Identity: raftlog.Identity{Cluster: im.result.ClusterID,
			Member: im.result.MemberID},
		SegmentSizeBytes: cmp.Or(p.SegmentBytes, replica.DefaultSegmentBytes),
	}, raftlog.Snapshot{Index: at.Index, Term: at.Term})
	if err == nil {
		err = log.Close()
	}
	if err != nil {
		return fmt.Errorf("failed to create the Raft log: %w", err)
	}
	id.Complete = true
	return dir.Write(id)
}

// ConversionDiskBytes returns the free disk space that the conversion of etcd's database needs.
// Kvorum's database is smaller than etcd's, which is uncompressed and has partly empty pages. The
// result adds a third for Pebble's compactions, and one segment for the Raft log, which has the
// default size if segmentBytes is 0.
func ConversionDiskBytes(databaseBytes, segmentBytes int64) int64 {
	return databaseBytes + databaseBytes/3 + cmp.Or(segmentBytes, raftlog.DefaultSegmentSizeBytes)
}

// checkDiskSpace returns an error if the disk cannot hold the imported data.
func (p Target) checkDiskSpace(at string, snapshotBytes int64) error {
	usage, err := p.FS.GetDiskUsage(at)
	if err != nil {
		return nil // the file system cannot report its free space
	}
	if need := ConversionDiskBytes(snapshotBytes, p.SegmentBytes); uint64(need) > usage.AvailBytes {
		return fmt.Errorf("%w in %s: %d bytes required, %d available", ErrNoDiskSpace, p.DataDir,
			need,
			usage.AvailBytes)
	}
	return nil
}

// importer imports one snapshot.
type importer struct {
	from     *etcdsnap.Reader
	bump     int64
	progress func(revisions int64)
	result   ImportResult
}

// createDatabase creates the database from the snapshot.
func (im *importer) createDatabase(opts store.Options, pos group.Position,
	members []store.Member) error {
	head, err := im.from.Head()
	if err != nil {
		return err
	}
	im.result.Compacted = max(head.ScheduledCompact, head.FinishedCompact)
	pruned := head.FinishedCompact == im.result.Compacted
	features, err := im.from.Features()
	if err != nil {
		return err
	}
	into, err := store.CreateFrom(opts, pos, members, im.result.Compacted, pruned,
		func(into *store.Import) error {
			err := into.SetFeatureLevel(features.Level)
			if err != nil {
				return err
			}
			var sources *attributionCursor
			if features.Level > 0 {
				sources = newAttributionCursor(im.from)
				defer sources.stop()
			}
			im.result.Contents, err = fill(into, im.from,
				fillOptions{progress: im.progress, sources: sources})
			return err
		})
	if err != nil {
		return err
	}
	if err := importQuotas(opts, features.Quotas); err != nil {
		return err
	}
	im.result.Revision = into.Revision()
	if im.bump == 0 {
		return nil
	}
	return im.bumpRevision(opts, pos, members)
}

// bumpRevision raises the revision of the imported database and compacts its history.
func (im *importer) bumpRevision(
	opts store.Options, pos group.Position, members []store.Member,
) error {
	if im.bump > MaxBump-im.result.Revision {
		return fmt.Errorf("cannot bump revision %d by %d: the result must not exceed %d",
			im.result.Revision, im.bump, int64(MaxBump))
	}
	s, err := store.Open(opts)
	if err != nil {
		return err
	}
	im.result.Revision += im.bump
	im.result.Compacted = im.result.Revision
	return errors.Join(s.ResetAsNewCluster(pos, members, im.bump), s.Close())
}
