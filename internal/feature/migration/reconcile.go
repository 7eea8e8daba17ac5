package migration

import (
	"errors"
	"fmt"
	"strings"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/storage/datadir"
)

// ErrEtcdRan is returned for a directory that contains both Kvorum's data and etcd data that
// differs from it.
var ErrEtcdRan = errors.New("it contains etcd files that are not part of Kvorum's data")

// reconcile checks the etcd files in a directory that already has an identity file against Kvorum's
// data. It reports whether etcd's files have to be migrated, in which case the identity is
// incomplete or gone.
func (p Target) reconcile(dir *datadir.Dir, id datadir.Identity) (migrate bool, err error) {
	if id.Etcd.Files == datadir.EtcdRestoring {
		return false, errRollingBack(p.DataDir)
	}
	if err := dir.CheckOneIdentity(id); err != nil {
		return false, err
	}
	if err := dir.LockLogDir(id.LogDir); err != nil {
		return false, err
	}
	live := liveFiles(p.FS, p.DataDir, id.LogDir)
	l, err := p.listLive(live)
	if err != nil {
		return false, err
	}
	migrated := id.Etcd != (datadir.Etcd{})
	switch {
	case id.Etcd.Following:
		return p.reconcileFollower(dir, id, l)
	case migrated && !id.Complete && !l.database:
		return false, fmt.Errorf("data directory %s: %w: the migration from etcd was "+
			"interrupted, and %s is missing: restore etcd's files", p.DataDir, datadir.ErrForeign,
			live.database())
	case migrated && !id.Complete:
		return true, p.nest(dir, id)
	case !migrated && l.database:
		// etcd has started without seeing Kvorum's data, or a backup was moved in.
		if hasLog, err := dir.HasLog(); err != nil || id.Complete || hasLog {
			return false, errors.Join(err, p.errConflict(dir, live))
		}
		return true, p.nest(dir, id)
	case !migrated, id.Etcd.Files == datadir.EtcdMoved,
		l.guard && id.Etcd.Files == datadir.EtcdInPlace: // release 8451e20 resets Etcd.Files
		if err := live.checkNoStrays(p.DataDir, l); err != nil {
			return false, err
		}
		return false, p.nest(dir, id)
	case l.database:
		return p.reconcileInPlace(dir, id, live)
	}
	return false, p.nestAndRetire(dir, id)
}

// reconcileInPlace handles a migrated directory on which etcd can still start.
func (p Target) reconcileInPlace(
	dir *datadir.Dir, id datadir.Identity, live etcdFiles,
) (migrate bool, err error) {
	log, err := summarizeLog(live, dir.LogPath())
	if err != nil {
		// Assume that the Raft log has advanced: it may have moved to another --wal-dir. Any other
		// error is reported when the log is opened.
		log = logSummary{advanced: true}
	}
	outdated := log.advanced || id.Etcd.Settled || id.Removed ||
		id.Etcd.Files == datadir.EtcdMoving
	same, continued, err := p.compare(dir, &id, live, log)
	switch {
	case err != nil:
		return false, err
	case same && outdated:
		return false, p.nestAndRetire(dir, id)
	case same:
		return false, p.nest(dir, id)
	case outdated:
		return false, p.errConflict(dir, live)
	}
	if err := p.nest(dir, id); err != nil {
		return false, err
	}
	p.Logger.Info("etcd's data changed after an earlier migration that received no writes; " +
		"migrating again")
	if continued { // etcd's files contain all that the earlier migration produced
		id.Complete, id.Etcd.Version = false, "" // etcd may have been upgraded
		return true, dir.Write(id)
	}
	paths, err := dir.SetAside()
	if err == nil {
		p.Logger.Warn("etcd's files were replaced; kept the data of the earlier migration",
			"paths", strings.Join(paths, ", "))
	}
	return true, err
}

// compare reports whether etcd's files are the same as at the migration, and if not, whether
// etcd has continued from them. It records the fingerprint if the identity has none.
func (p Target) compare(
	dir *datadir.Dir, id *datadir.Identity, live etcdFiles, log logSummary,
) (same, continued bool, err error) {
	from, err := live.open()
	if errors.Is(err, etcddir.ErrInUse) {
		return false, false, err
	}
	if err != nil {
		// Release 8451e20 needed only the database, so the WAL may have been deleted since.
		last, lastErr := etcddir.LastTxID(p.FS, p.DataDir)
		if id.Etcd.Fingerprint == "" && lastErr == nil && last == id.Etcd.Database {
			return true, false, nil
		}
		return false, false, fmt.Errorf("cannot verify that etcd has not run since the "+
			"migration: %w; to continue with Kvorum's data, move %s out of the directory", err,
			live.database())
	}
	defer from.Close()
	same, digest, err := live.unchanged(from, p.DataDir, *id, log)
	if err == nil && same && id.Etcd.Fingerprint == "" {
		id.Etcd.Fingerprint = digest
		err = dir.Write(*id)
	}
	return same, sameMember(from, *id) && from.Log.Term > 1 && from.Log.Term >= log.term &&
		from.Log.Last >= log.last, err
}

// nest converts the flat directory of a drop-in replacement for etcd to the nested layout.
func (p Target) nest(dir *datadir.Dir, id datadir.Identity) error {
	if dir.Nested() {
		return nil
	}
	outside, err := dir.MoveIntoMember(id)
	if err != nil {
		return fmt.Errorf("data directory %s: %w", p.DataDir, err)
	}
	p.Logger.Warn("moved the existing data into member/, where scripts for etcd expect it; "+
		"see docs/getting-started/migrate-from-etcd.md before you roll back to an older release "+
		"of Kvorum",
		"data-dir", p.DataDir)
	for _, path := range outside {
		p.Logger.Warn("a mount point or symbolic link stays outside of member/; include it "+
			"when you copy or delete the member's data", "path", path)
	}
	return nil
}

func (p Target) nestAndRetire(dir *datadir.Dir, id datadir.Identity) error {
	if err := p.nest(dir, id); err != nil {
		return err
	}
	return Retire(p.FS, dir, p.Logger)
}

func (p Target) errConflict(dir *datadir.Dir, live etcdFiles) error {
	away := live.snap + "/db, *.snap and *.snap.db and " + live.wal + "/0*.wal"
	return fmt.Errorf("data directory %s: %w (IDENTITY in %s): etcd has run on it, or "+
		"a backup was moved in. To continue with etcd's data, run \"kvorum rollback-to-etcd %s\" "+
		"for every member and start them again; to continue with Kvorum's data, move %s out "+
		"of the directory", p.DataDir, ErrEtcdRan, datadir.Home(p.FS, dir.Path()), p.DataDir, away)
}

func errRollingBack(path string) error {
	return fmt.Errorf("data directory %s: %w: a rollback to etcd was interrupted: run \"kvorum "+
		"rollback-to-etcd %s\" again", path, datadir.ErrForeign, path)
}
