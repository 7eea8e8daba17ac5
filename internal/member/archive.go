package member

import (
	"context"

	"github.com/kvorum/kvorum/internal/feature/backup"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/handshake"
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// newArchiver returns nil if no archive is configured.
func (s *Server) newArchiver() *backup.Archiver {
	if s.cfg.Archive == nil {
		return nil
	}
	fs, log := s.cfg.FS, s.cfg.Logger
	home := datadir.Home(fs, s.cfg.DataDir)
	scratch := fs.PathJoin(home, datadir.ArchiveScratch)
	if s.cfg.Logical != nil { // the root's member checks the location
		home = ""
	}
	to := *s.cfg.Archive
	to.Succeeds, to.LabelJump = s.mayContinueArchive, restore.RevisionBump
	if s.cfg.Logical == nil { // a logical cluster has the root's retention
		to.Members = s.memberNames
	}
	limits := s.cfg.MemoryLimits()
	return backup.New(backup.Config{
		Archive: to, Member: s.Local, State: s.store, Logger: log,
		Cluster: s.Local.ClusterID(), Name: s.cfg.Name, Disk: s.Local.Disk(),
		Following:     func() bool { return s.Local.Etcd() != nil },
		UniqueCluster: s.cfg.Logical != nil, TryInterval: s.cfg.Tuning.ArchiveTryInterval,
		Home: home, Rehearsal: s.Rehearsal,
		History: func() *history.History { return s.handshaker.Histories.Own() },
		Group: backup.Group{
			Self: s.Local.ID(), Voters: s.archivingVoters,
			Leadership: func() core.Status { return s.Local.Leadership() }, // not open yet
		},
		ShortOfMemory: s.Admission.IsShortOfMemory,
		Scratch: store.Options{
			FS: fs, Dir: scratch, Deterministic: s.cfg.Store.Deterministic,
			// A restore test runs beside the member's own index.
			IndexBytes: limits.IndexBytes / 2, IndexBuildBytes: limits.UsableBytes / 8,
		},
	})
}

func (s *Server) memberNames() (names []string) {
	for _, m := range s.Local.Members() {
		names = append(names, m.Name)
	}
	return names
}

// archivingVoters implements backup.Group.Voters.
func (s *Server) archivingVoters(ctx context.Context) map[group.MemberID]bool {
	own, listed := s.Local.MemberTable().Lookup(s.Local.ID())
	voters := map[group.MemberID]bool{s.Local.ID(): listed && !own.IsLearner}
	for _, v := range s.Monitor.PeerViews(ctx) {
		if id, err := group.ParseMemberID(v.ID); err == nil && v.Error == "" && !v.Learner {
			voters[id] = v.Archive != nil
		}
	}
	return voters
}

// clearArchiveFiles removes what the previous run's archiver has left in the data directory.
func (s *Server) clearArchiveFiles() {
	fs, log := s.cfg.FS, s.cfg.Logger
	home := datadir.Home(fs, s.cfg.DataDir)
	if err := fs.RemoveAll(fs.PathJoin(home, datadir.ArchiveScratch)); err != nil {
		log.Warn("failed to remove the temporary directory of a restore test", "error", err)
	}
	if s.Archiver != nil {
		return
	}
	if s.formerArchive = backup.Forget(fs, home, s.Local.Disk()); s.formerArchive != "" {
		log.Warn("started without --archive; the backup stops unless another voter has it",
			"previous-archive", s.formerArchive)
	}
}

// mayContinueArchive reports whether this cluster may continue the archive of another cluster;
// newest is the latest point in that archive. That is allowed only if this cluster was restored
// from a backup, not if it started empty or was migrated from etcd.
func (s *Server) mayContinueArchive(newest archive.Mark) bool {
	have, err := s.dir.Read()
	if err != nil || have.Etcd != (datadir.Etcd{}) {
		return false
	}
	if empty, known := handshake.BeganEmpty(have); known {
		return !empty
	}
	// This member joined later. Detect a restore by its revision bump.
	return s.Local.Revision() > int64(newest.Label)+restore.RevisionBump/2
}
