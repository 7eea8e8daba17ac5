package migration

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/storage/datadir"
)

// Retire moves etcd's files out of their usual locations and replaces them with placeholders (see
// datadir.Dir.Guard). It must be called as soon as the member can receive writes: from then on etcd
// would serve outdated data, and a copy of the database would be an outdated backup. The caller
// must not write the identity concurrently. An interrupted call can be repeated.
func Retire(fs vfs.FS, dir *datadir.Dir, log *slog.Logger) error {
	id, err := dir.Read()
	if err != nil || id.Etcd == (datadir.Etcd{}) || id.Etcd.Files == datadir.EtcdMoved ||
		!dir.Nested() {
		return err
	}
	live := liveFiles(fs, dir.Path(), id.LogDir)
	kept := live.retained()
	l, err := live.list()
	if err == nil && id.Etcd.Following {
		if done, err := hasCutOver(dir, id, l); !done {
			return err
		}
		id.Etcd.Following = false
	}
	if err == nil {
		err = live.retire(dir, id, l)
	}
	if err != nil {
		return fmt.Errorf("failed to move etcd's files to %s: %w", kept.snap, err)
	}
	if l.hasData() {
		log.Info("moved etcd's outdated files; use \"etcdctl snapshot save\" for backups, "+
			"\"kvorum rollback-to-etcd\" to return to etcd, or \"kvorum forget-etcd\" to delete "+
			"the files", "database", kept.snap, "wal", kept.wal)
	}
	return nil
}

// retire implements Retire. It moves the database before the WAL, so that etcd never starts with an
// incomplete WAL: etcd cannot start once a placeholder has replaced its database.
func (f etcdFiles) retire(dir *datadir.Dir, id datadir.Identity, l listing) error {
	kept := f.retained()
	if l.database {
		lock, err := etcddir.Lock(f.fs, f.database())
		if err != nil {
			return err
		}
		defer lock.Close()
	}
	id.Etcd.Files = datadir.EtcdMoving
	if err := dir.Write(id); err != nil {
		return err
	}
	if l.database {
		if err := datadir.Move(f.fs, f.database(), kept.database()); err != nil {
			return err
		}
	}
	if err := dir.Guard(id); err != nil {
		return err
	}
	if err := f.moveAllButDatabase(l, kept); err != nil {
		return err
	}
	id.Etcd.Files = datadir.EtcdMoved
	return dir.Write(id)
}

func (f etcdFiles) moveAllButDatabase(l listing, to etcdFiles) error {
	snap, wal := f.paths(l)
	return errors.Join(moveInto(f.fs, to.snap, snap), moveInto(f.fs, to.wal, wal))
}

func moveInto(fs vfs.FS, dir string, paths []string) error {
	for _, path := range paths {
		if err := datadir.Move(fs, path, fs.PathJoin(dir, fs.PathBase(path))); err != nil {
			return err
		}
	}
	return nil
}
