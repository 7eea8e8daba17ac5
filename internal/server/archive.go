package server

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/server/archiver"
	"github.com/kvorum/kvorum/internal/server/supervisor"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/replica/archive"
)

const (
	scratchCacheBytes = 4 << 20
	// archiveFlushTimeout limits how long shutdown waits for the archive to be flushed.
	archiveFlushTimeout = 300 * time.Millisecond
	// archivePaused is the status of the archive before the cutover from etcd.
	archivePaused = "continuous backup starts after the cutover from etcd; until then, back up " +
		`with "kvorum snapshot save"`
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

// startArchiver starts continuous backup, if an archive is configured.
func (s *Server) startArchiver(tasks *supervisor.Supervisor) {
	scratch := s.cfg.FS.PathJoin(datadir.Home(s.cfg.FS, s.cfg.DataDir), datadir.ArchiveScratch)
	if err := s.cfg.FS.RemoveAll(scratch); err != nil { // left over after a crash
		s.cfg.Logger.Warn("failed to remove the temporary directory of a restore test", "error", err)
	}
	if s.cfg.Archive == nil {
		return
	}
	cfg := *s.cfg.Archive
	if cfg.Logger == nil {
		cfg.Logger = s.cfg.Logger
	}
	cfg.Signs, cfg.Succeeds = s.disks, s.mayContinueArchive
	s.archiver = archiver.New(archiver.Config{
		Archive: cfg, Member: s.member, State: s.store, Cluster: s.cluster,
		Name: s.cfg.Name, TryInterval: s.cfg.Tuning.ArchiveTryInterval,
		Scratch: store.Options{
			FS: s.cfg.FS, Dir: scratch,
			Deterministic: s.cfg.Store.Deterministic, ValueCacheBytes: 1, Logger: s.cfg.Logger,
			BlockCacheBytes: scratchCacheBytes, MemTableBytes: scratchCacheBytes,
		},
	})
	if s.following() {
		s.cfg.Logger.Warn(archivePaused)
	}
	tasks.GoAfterCutover(s.archiver.Follow)
	tasks.GoWhileLeader(s.archiver.Record)
	tasks.GoWhileLeader(s.archiver.RunRestoreTests)
	tasks.BeforeStop(s.flushArchive)
}

// disks returns the members' disk IDs, this member's first. A re-created cluster can have the same
// cluster ID and member names as its predecessor, but not the same disk IDs.
func (s *Server) disks() []string {
	out := []string{s.disk}
	for _, m := range s.store.Members() {
		if m.Disk != "" && m.Disk != s.disk {
			out = append(out, m.Disk)
		}
	}
	return out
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

// flushArchive makes a brief attempt to upload pending entries. The rest is uploaded after the next
// start.
func (s *Server) flushArchive() {
	if s.archiver != nil && !s.following() {
		ctx, cancel := context.WithTimeout(context.Background(), archiveFlushTimeout)
		defer cancel()
		s.archiver.Flush(ctx)
	}
}

// archiveStatus returns the status of the archive. It returns nil if no archive is configured or if
// Open has not finished, since peers can call it earlier.
func (s *Server) archiveStatus() *archiver.Status {
	select {
	case <-s.tasks.Started():
	default:
		return nil
	}
	if s.archiver == nil {
		return nil
	}
	status := s.archiver.Status()
	if s.following() {
		status.Problem = archivePaused
	}
	return &status
}

// addArchiveStatus adds the status of the archive to resp.
func (s *Server) addArchiveStatus(resp *pb.StatusResponse) {
	if a := s.archiveStatus(); a != nil {
		memberspb.SetArchive(resp, memberspb.Archive{
			Writes: a.Recording, To: a.Latest().Time, LagSeconds: a.Lag.Seconds(),
			Tried: a.Tried.On, Problem: a.Problem,
		})
	}
}
