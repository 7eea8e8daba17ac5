package migration

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// Target describes the member whose data directory is to be migrated or imported.
type Target struct {
	FS vfs.FS
	// DataDir and LogDir are the member's --data-dir and --wal-dir. LogDir is empty if the Raft log
	// is in DataDir.
	DataDir, LogDir string
	// Name is the member's name.
	Name string
	// AsEtcd selects the nested layout even if the directory contains no etcd files.
	AsEtcd bool
	// Store holds options for the store. Its FS, Dir and Logger are overridden.
	Store store.Options
	// SegmentBytes is the size of a Raft log segment. 0 selects the default of package replica.
	SegmentBytes int64
	// Rules describes how etcd applies the entries in its WAL.
	Rules  Rules
	Logger *slog.Logger
	// CheckMembers, if not nil, is called with the members in etcd's database before a migration
	// in place. If it fails, the member can still follow an etcd leader at its next start.
	CheckMembers func(self group.MemberID, members []store.Member) error
	// Preflight, if not nil, is called before PrepareFollower first converts etcd's data, and again
	// after each rollback. If it fails, nothing has been changed.
	Preflight func(*etcddir.Directory) error
	// Hold prevents a migration in place, after which etcd could not start. Even a single member
	// then follows.
	Hold bool

	follow bool // set by PrepareFollower
}

func (p Target) storeOptions(dir *datadir.Dir) store.Options {
	opts := p.Store
	opts.FS, opts.Dir, opts.Logger = p.FS, dir.StatePath(), p.Logger
	return opts
}

// progressInterval is the time between two progress messages of a long migration.
const progressInterval = 2 * time.Second

// progress returns a function that logs the progress of a migration that begins now.
func (p Target) progress() func(changes int64) {
	lastLogged := time.Now()
	return func(changes int64) {
		if time.Since(lastLogged) >= progressInterval {
			lastLogged = time.Now()
			p.Logger.Info("migrating etcd's data", "changes", changes)
		}
	}
}

// logOptions returns the options for a Raft log that is created now.
func (p Target) logOptions(dir *datadir.Dir, id datadir.Identity) raftlog.Options {
	return raftlog.Options{
		FS: p.FS, Dir: dir.LogPath(), Logger: p.Logger,
		Identity:         raftlog.Identity{Cluster: id.Cluster, Member: id.Member},
		SegmentSizeBytes: cmp.Or(p.SegmentBytes, replica.DefaultSegmentBytes),
		// A second migration of this member must not reuse the boot number of the first.
		FirstBoot: raftlog.JoinBoot(time.Now()),
	}
}

// Prepare prepares the data directory for startup. It migrates the data of an etcd member, converts
// the directory of a drop-in replacement for etcd to the nested layout, and rejects a directory in
// which etcd's files and Kvorum's data disagree. A migration only reads etcd's files, and is
// committed by one write of the identity. An interrupted migration starts over. The member cannot
// communicate with etcd afterward; see PrepareFollower for a rolling migration.
func (p Target) Prepare() error {
	hasMember, err := disk.Exists(p.FS, datadir.SnapDir(p.FS, p.DataDir))
	if err != nil && !diskerr.IsAbsent(err) {
		return fmt.Errorf("data directory %s: %w", p.DataDir, err)
	}
	id, err := datadir.ReadIdentity(p.FS, p.DataDir)
	switch {
	case !hasMember && !p.AsEtcd && (id.Complete || id.Etcd == (datadir.Etcd{})):
		return nil // the directory is unrelated to etcd
	case errors.Is(err, datadir.ErrForeign):
		return p.startNew()
	case err != nil:
		return err
	}
	dir, err := datadir.Open(p.FS, p.DataDir)
	if err != nil {
		return err
	}
	migrate := false
	if id, err = dir.Read(); err == nil { // read again under the lock
		migrate, err = p.reconcile(dir, id)
	}
	if err = errors.Join(err, dir.Close()); err != nil || !migrate {
		return err
	}
	return p.migrate()
}

// startNew prepares a directory that has no identity.
func (p Target) startNew() error {
	live := liveFiles(p.FS, p.DataDir, p.LogDir)
	l, err := p.listLive(live)
	switch {
	case err != nil:
		return err
	case l.database:
		return p.migrate()
	case l.hasData():
		return fmt.Errorf("data directory %s: %w: %s is missing, but etcd's other files exist "+
			"in %s or %s: restore the database; or, to start without the data, move "+
			"those files away", p.DataDir, datadir.ErrForeign, live.database(), live.snap, live.wal)
	}
	if err := live.checkNoStrays(p.DataDir, l); err != nil {
		return err
	}
	return datadir.Nest(p.FS, p.DataDir)
}

// listLive lists etcd's files, after deleting the empty database of a failed first start.
func (p Target) listLive(live etcdFiles) (listing, error) {
	l, err := live.list()
	// HasEtcdData also looks for a WAL in the default directory.
	if err == nil && live.isUnused(l) && !HasEtcdData(p.FS, p.DataDir) {
		l.database, err = false, live.removeUnused()
	}
	if err != nil {
		return l, fmt.Errorf("data directory %s: %w", p.DataDir, err)
	}
	return l, nil
}

// migrate converts etcd's files in a directory whose identity is missing or incomplete.
func (p Target) migrate() (err error) {
	from, err := etcddir.Open(p.FS, p.DataDir, p.LogDir)
	if err != nil {
		return err
	}
	defer from.Close()
	if err := from.CheckContents(); err != nil { // before anything is written
		return fmt.Errorf("data directory %s: %w", p.DataDir, err)
	}
	follow, err := p.shouldFollow(from)
	if err != nil {
		return fmt.Errorf("data directory %s: %w", p.DataDir, err)
	}
	id, err := datadir.ReadIdentity(p.FS, p.DataDir)
	isNew := errors.Is(err, datadir.ErrForeign)
	if isNew {
		err = datadir.Nest(p.FS, p.DataDir)
	}
	if err != nil {
		return err
	}
	if id.Complete { // Reset would delete a member's data
		return fmt.Errorf("data directory %s: %w", p.DataDir, datadir.ErrChanged)
	}
	dir, err := datadir.Open(p.FS, p.DataDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	if now, _ := dir.Read(); now != id {
		return fmt.Errorf("data directory %s: %w: another process is migrating it", p.DataDir,
			datadir.ErrInUse)
	}
	if ran, err := p.etcdHasRun(id); err != nil {
		return err
	} else if ran {
		id.Etcd.Version = "" // etcd may have been upgraded since the previous attempt
	}
	if !isNew {
		if _, err := dir.LockPair(id, ""); err != nil {
			return err
		}
		if err := dir.Reset(); err != nil {
			return err
		}
	}
	if err := dir.PrepareLog(p.LogDir); err != nil {
		return err
	}
	if follow {
		return p.followInto(dir, from, id.Etcd.Version)
	}
	p.Rules.Version = cmp.Or(p.Rules.Version, id.Etcd.Version)
	return p.migrateInto(dir, from, id.Etcd.Version)
}

// migrateInto migrates an etcd member in place. version is etcd's recorded release, or "".
func (p Target) migrateInto(dir *datadir.Dir, from *etcddir.Directory, version string) error {
	if p.CheckMembers != nil {
		var members []store.Member
		for _, m := range from.Members {
			members = append(members, memberOf(m))
		}
		if err := p.CheckMembers(group.MemberID(from.Log.Member), members); err != nil {
			return err
		}
	}
	if err := p.checkDiskSpace(dir.Path(), from.Database.SizeBytes()); err != nil {
		return fmt.Errorf("failed to migrate etcd's data: %w: free up disk space and retry", err)
	}
	digest, err := fingerprint(from)
	if err != nil {
		return fmt.Errorf("failed to migrate etcd's data in %s: %w", p.DataDir, err)
	}
	id := datadir.Identity{
		Cluster: from.Log.Cluster, Member: group.MemberID(from.Log.Member), Name: p.Name,
		Joined: true, LogDir: p.LogDir,
		Etcd: datadir.Etcd{
			Database: from.Database.TxID(), Fingerprint: digest, Replayed: true, Version: version,
		},
	}
	if err := dir.Write(id); err != nil { // not Complete yet, so a restart repeats the migration
		return err
	}
	began := time.Now()
	opts := Options{
		Store: p.storeOptions(dir), Log: p.logOptions(dir, id), Rules: p.Rules,
		Progress: p.progress(),
	}
	result, err := Migrate(from, opts)
	if err != nil {
		return err
	}
	id.Complete = true
	if err := dir.Write(id); err != nil {
		return err
	}
	p.logResult(id, result, from, began)
	return nil
}

func (p Target) logResult(
	id datadir.Identity, result *Result, from *etcddir.Directory, began time.Time,
) {
	if len(result.DroppedQuotas) > 0 {
		p.Logger.Warn("did not migrate the prefix quotas that etcd's database retained from a "+
			`Kvorum snapshot; set them again with "kvorum quota set"`,
			"prefixes", result.DroppedQuotas)
	}
	p.Logger.Info("migrated etcd's data",
		"data-dir", p.DataDir, "cluster-id", fmt.Sprintf("%x", id.Cluster),
		"member-id", id.Member.String(), "members", result.Members, "revision", result.Revision,
		"applied-index", result.Index, "last-index", result.Last, "leases", result.Leases,
		"users", result.Users, "torn", from.Log.Torn, "took", time.Since(began).String())
}
