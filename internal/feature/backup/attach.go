package backup

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/handshake"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/historyindex"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
)

// Attach adds the continuous backup to a member, and returns it. The result is nil if the member
// has no archive; the methods of a nil Archiver do nothing.
func Attach(a *member.Assembly) *Archiver {
	c := a.Config
	home := datadir.Home(c.FS, c.DataDir)
	scratch := c.FS.PathJoin(home, datadir.ArchiveScratch)
	a.Tasks = append(a.Tasks, func(*supervisor.Supervisor) {
		for _, dir := range []string{scratch, c.FS.PathJoin(home, walkDir)} {
			if err := c.FS.RemoveAll(dir); err != nil {
				c.Logger.Warn("failed to remove a temporary restore", "error", err)
			}
		}
	})
	if c.Archive == nil {
		reportFormerArchive(a, home)
		return nil
	}
	archiver := newArchiver(a, home, scratch)
	a.Monitor.Backup = archiver
	a.Keys.Archive = archiver
	a.Store.ObserveCompactions(archiver.observeCompaction)
	a.Disk.PinnedLog = archiver.NeededFrom
	a.Tasks = append(a.Tasks, archiver.Start)
	a.Findings = append(a.Findings, archiver.Observe)
	return archiver
}

func newArchiver(a *member.Assembly, home, scratch string) *Archiver {
	c, limits := a.Config, a.Config.MemoryLimits()
	to := *c.Archive
	to.LabelJump = restoreplan.RevisionBump
	to.Succeeds = func(newest archive.Mark) bool { return mayContinue(a, newest) }
	if c.SharesMachine { // the root checks the location, and its members agree on the retention
		home = ""
	} else {
		to.Members = func() []string { return memberNames(a) }
	}
	own := &disks{own: a.Local.Disk(), members: a.Store.Members}
	own.history = a.Handshaker.Histories.Own
	to.Source, to.Signs = source{a.Local, a.Store}, own.signs
	if c.HasRandomID {
		// The ID alone identifies the cluster, so the archive continues after all disks have been
		// replaced. Lost writes are reported only with signs, and the empty one has the same
		// fingerprint as none.
		to.Signs = func() []string { return []string{""} }
	}
	to.Group, to.Writer = fmt.Sprintf("%x", a.Local.ClusterID()), c.Name
	to.Now = a.Local.Now
	to.Logger = cmp.Or(to.Logger, c.Logger)
	cfg := Config{
		Archive: to, Disk: a.Local.Disk(), Home: home,
		TryInterval: cmp.Or(c.ArchiveTryInterval, archive.DefaultTestInterval),
		Group: Group{
			Self:       a.Local.ID(),
			Voters:     func(ctx context.Context) map[group.MemberID]bool { return voters(ctx, a) },
			Leadership: func() core.Status { return a.Local.Leadership() }, // no engine yet
		},
		Index: historyindex.LimitsFor(limits.UsableBytes),
		Scratch: store.Options{
			FS: jobFS(a), Dir: scratch, Deterministic: c.Store.Deterministic, Logger: c.Logger,
			ValueCacheBytes: 1, BlockCacheBytes: scratchCacheBytes,
			MemTableBytes: scratchCacheBytes, WriteBufferBytes: 2 * scratchCacheBytes,
			// A restore test runs beside the member's own index.
			IndexBytes: limits.IndexBytes / 2, IndexBuildBytes: limits.UsableBytes / 8,
		},
	}
	return &Archiver{
		Recorder: archive.New(to), member: a, cfg: cfg, log: to.Logger, disks: own,
		indexReads: newClientSlots(indexReadsPerClient), replays: newClientSlots(1),
		replaying: make(chan struct{}, 1),
	}
}

// jobFS returns the file system of the jobs of the backup, none of which may slow a write.
func jobFS(a *member.Assembly) vfs.FS {
	return disk.BesideWrites(a.Config.FS, func() int64 {
		// The reserve of another member on this disk depends on that member's database.
		if a.Config.SharesMachine || a.Store.Catalog().Version > 0 {
			return disk.Unlimited
		}
		return a.Store.PhysicalBytes()
	})
}

func memberNames(a *member.Assembly) (names []string) {
	for _, m := range a.Local.Members() {
		names = append(names, m.Name)
	}
	return names
}

// voters implements Group.Voters.
func voters(ctx context.Context, a *member.Assembly) map[group.MemberID]bool {
	own, listed := a.Local.MemberTable().Lookup(a.Local.ID())
	archiving := map[group.MemberID]bool{a.Local.ID(): listed && !own.IsLearner}
	for _, v := range a.Monitor.PeerViews(ctx) {
		if id, err := group.ParseMemberID(v.ID); err == nil && v.Error == "" && !v.Learner {
			archiving[id] = v.Archive != nil
		}
	}
	return archiving
}

// reportFormerArchive adds a finding for a member that had an archive before its restart. The
// archive is forgotten only by a member that starts, so that a failed start does not lose it.
func reportFormerArchive(a *member.Assembly, home string) {
	var hadArchive atomic.Bool
	a.Tasks = append(a.Tasks, func(*supervisor.Supervisor) {
		if former := Forget(a.Config.FS, home, a.Local.Disk()); former != "" {
			hadArchive.Store(true)
			a.Config.Logger.Warn("started without --archive; the backup stops unless another "+
				"voter has it", "previous-archive", former)
		}
	})
	a.Findings = append(a.Findings, func() []health.Observation {
		if !hadArchive.Load() {
			return nil
		}
		return []health.Observation{{Code: health.BackupDisabled}}
	})
}

// mayContinue reports whether this cluster may continue the archive of another cluster; newest is
// the latest point in that archive. That is allowed only if this cluster was restored from a
// backup, not if it started empty or was migrated from etcd.
func mayContinue(a *member.Assembly, newest archive.Mark) bool {
	have, err := a.Dir.Read()
	if err != nil || have.Etcd != (datadir.Etcd{}) {
		return false
	}
	if empty, known := handshake.BeganEmpty(have); known {
		return !empty
	}
	// This member joined later. Detect a restore by its revision bump.
	return a.Local.Revision() > int64(newest.Label)+restoreplan.RevisionBump/2
}
