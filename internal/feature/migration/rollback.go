package migration

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// Rollback returns the data directory of a stopped member to etcd: it moves etcd's files back and
// renames Kvorum's data. It deletes no data, and returns the new paths of Kvorum's data. An
// interrupted call can be repeated; until then, Kvorum does not start.
//
// check, if not nil, is called with the cluster's members before anything is changed.
func Rollback(
	fs vfs.FS, path string, check func(datadir.Identity, []store.Member) error,
) (setAside []string, err error) {
	if _, err := datadir.ReadIdentity(fs, path); errors.Is(err, datadir.ErrForeign) {
		return nil, usage.Errorf("%s contains no Kvorum data, so there is nothing to roll back: "+
			"specify the member's --data-dir", path)
	}
	dir, err := datadir.Open(fs, path)
	if errors.Is(err, datadir.ErrInUse) {
		return nil, usage.Errorf("data directory %s: %w: stop the member first", path,
			datadir.ErrInUse)
	}
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	id, err := dir.Read()
	if err != nil {
		return nil, fmt.Errorf("data directory %s: %w", path, err)
	}
	if _, err := dir.LockPair(id, ""); err != nil {
		return nil, err
	}
	live := liveFiles(fs, path, id.LogDir)
	l, err := live.list()
	if err != nil {
		return nil, err
	}
	if l.database && len(l.wal) == 0 {
		// Without WAL files, etcd would create a new WAL, after deleting the directory that
		// contains Kvorum's Raft log.
		return nil, usage.Errorf("%s has no matching WAL in %s, so etcd cannot continue from it: "+
			"move the file out of the data directory and retry; to restore a backup, use "+
			"\"etcdutl snapshot restore\"", live.database(), live.wal)
	}
	if !l.database {
		if err := live.checkRestorable(path, id, l); err != nil {
			return nil, err
		}
	}
	if check != nil && id.Etcd.Files != datadir.EtcdRestoring {
		if err := check(id, live.lastMembers(dir, l)); err != nil {
			return nil, err
		}
	}
	if _, err := dir.MoveIntoMember(id); err != nil {
		return nil, err
	}
	id.Etcd.Files = datadir.EtcdRestoring
	if err := dir.Write(id); err != nil {
		return nil, err
	}
	if l.database {
		err = dir.Unguard(id)
	} else {
		err = live.restore(dir, id)
	}
	if err != nil {
		return nil, fmt.Errorf("failed to move etcd's files back: %w", err)
	}
	return dir.SetAside()
}

// lastMembers returns the members in Kvorum's database or, if that is unreadable, in etcd's. A
// corrupt database may be the reason for the rollback.
func (f etcdFiles) lastMembers(dir *datadir.Dir, l listing) []store.Member {
	members, err := store.ReadMembers(store.Options{
		FS: f.fs, Dir: dir.StatePath(), Logger: slog.New(slog.DiscardHandler),
	})
	if err == nil {
		return members
	}
	if !l.database {
		f = f.retained()
	}
	if from, err := f.open(); err == nil {
		defer from.Close()
		for _, m := range from.Members {
			members = append(members, memberOf(m))
		}
	}
	return members
}

// checkRestorable verifies that etcd can start on the retained files.
func (f etcdFiles) checkRestorable(path string, id datadir.Identity, l listing) error {
	kept := f.retained()
	retained, err := kept.list()
	switch {
	case err != nil:
		return err
	case !retained.database:
		return usage.Errorf("%s contains no etcd database: to move the data to etcd, start the "+
			"member, and use \"kvorum snapshot save\" and \"etcdutl snapshot restore\"", path)
	case id.Etcd.Files == datadir.EtcdMoving || id.Etcd.Files == datadir.EtcdRestoring:
		return nil // some files are in each location
	}
	if err := f.checkNoStrays(path, l); err != nil {
		return &usage.Error{Err: err}
	}
	from, err := kept.open()
	if err != nil {
		return fmt.Errorf("cannot roll back to the files in %s and %s: %w", kept.snap, kept.wal,
			err)
	}
	return from.Close()
}

// restore moves etcd's files back, reversing retire. The placeholders that keep etcd from starting
// stay until the whole WAL is back.
func (f etcdFiles) restore(dir *datadir.Dir, id datadir.Identity) error {
	kept := f.retained()
	l, err := kept.list()
	if err != nil {
		return err
	}
	if err := kept.moveAllButDatabase(l, f); err != nil {
		return err
	}
	if err := dir.Unguard(id); err != nil {
		return err
	}
	if err := datadir.Move(f.fs, kept.database(), f.database()); err != nil {
		return err
	}
	kept.removeIfEmpty()
	return nil
}

// removeIfEmpty removes the directories unless they contain files of other programs.
func (f etcdFiles) removeIfEmpty() {
	_, _ = f.fs.Remove(f.snap), f.fs.Remove(f.wal)
}
