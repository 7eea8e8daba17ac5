package migration

import (
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// deletingFile is the name of the database while Forget deletes the other files. It records that
// the checks have passed, because they cannot be repeated once some files are gone.
const deletingFile = "db.deleting"

// Forget deletes etcd's files from a migrated data directory, whose member may be running, and
// returns their size. Unless force is set, it fails if it cannot verify that Kvorum has all data in
// the files. An interrupted call can be repeated.
func Forget(fs vfs.FS, path string, force bool) (sizeBytes int64, err error) {
	id, err := datadir.ReadIdentity(fs, path)
	switch unmigrated := errors.Is(err, datadir.ErrForeign) || err == nil && !id.Complete; {
	case unmigrated && HasEtcdData(fs, path):
		return 0, usage.Errorf(
			"%s belongs to etcd and has not been migrated: start Kvorum on it first", path)
	case unmigrated:
		return 0, usage.Errorf("%s contains no etcd files", path)
	case err != nil:
		return 0, err
	case id.Etcd.Files == datadir.EtcdRestoring:
		return 0, &usage.Error{Err: errRollingBack(path)}
	case id.Etcd != (datadir.Etcd{}) && (!id.Etcd.Settled || id.Etcd.Files == datadir.EtcdMoving):
		return 0, usage.Errorf("the migration of %s is not complete, and a rollback would need "+
			"etcd's files: start a majority of the members with Kvorum, and retry after this "+
			"member has logged \"migration from etcd completed\"", path)
	}
	files := liveFiles(fs, path, id.LogDir)
	l, err := files.list()
	inPlace := id.Etcd != (datadir.Etcd{}) && id.Etcd.Files == datadir.EtcdInPlace && !l.guard
	if err == nil && !inPlace { // release 8451e20 leaves etcd's files in place
		files = files.retained()
		l, err = files.list()
	}
	if err != nil {
		return 0, err
	}
	deleting, err := disk.Exists(fs, fs.PathJoin(files.snap, deletingFile))
	switch {
	case err != nil:
		return 0, err
	case !deleting && !l.hasData():
		return 0, usage.Errorf("%s contains no etcd files", path)
	case !force && (!deleting || l.database):
		if err := files.checkRedundant(path, id); err != nil {
			return 0, usage.Errorf("etcd's files in %s may be the only copy of some data: %w; to "+
				"delete them anyway, add --force", files.snap, err)
		}
	}
	return files.delete(l)
}

// checkRedundant verifies that everything in the files was migrated.
func (f etcdFiles) checkRedundant(path string, id datadir.Identity) error {
	from, err := f.open()
	if err != nil {
		return err
	}
	defer from.Close()
	if err := from.CheckContents(); err != nil {
		return err
	}
	var log logSummary
	if id.Etcd.Fingerprint == "" && id.Etcd.Database != 0 {
		if log, err = summarizeLog(f, id.LogPath(f.fs, path)); err != nil {
			return err
		}
	}
	same, _, err := f.unchanged(from, path, id, log)
	if err == nil && !same {
		err = errors.New("they are not the files that were migrated: etcd has run since, or " +
			"they were replaced")
	}
	if err == nil && !id.Etcd.Replayed {
		err = checkNothingReplayed(from)
	}
	return err
}

// checkNothingReplayed rejects a WAL with client requests that the database lacks. Release
// 8451e20 applied them by Kvorum's rules, and may have dropped acknowledged writes.
func checkNothingReplayed(from *etcddir.Directory) error {
	tail, err := from.Tail()
	if err != nil {
		return err
	}
	for _, e := range tail {
		if e.GetType() != raftpb.EntryNormal {
			continue
		}
		req, _ := etcddir.DecodeRequest(e) // CheckContents reports the error
		if req != nil && req.ClusterMemberAttrSet == nil && req.ClusterVersionSet == nil {
			return fmt.Errorf("an older Kvorum release replayed etcd's WAL from entry %d, and "+
				"may have dropped writes that etcd accepted", e.GetIndex())
		}
	}
	return nil
}

func (f etcdFiles) delete(l listing) (sizeBytes int64, err error) {
	marker := f.fs.PathJoin(f.snap, deletingFile)
	if l.database {
		lock, err := etcddir.Lock(f.fs, f.database())
		if err != nil {
			return 0, err
		}
		defer lock.Close()
		if err := disk.Rename(f.fs, f.database(), marker); err != nil {
			return 0, err
		}
	}
	snap, wal := f.paths(l)
	paths := slices.Concat(wal, snap)
	if _, err := f.fs.Stat(marker); !diskerr.IsAbsent(err) {
		paths = append(paths, marker)
	}
	for _, path := range paths {
		info, err := f.fs.Stat(path)
		if err != nil {
			return sizeBytes, err
		}
		size := info.Size()
		if err = f.fs.Remove(path); err == nil {
			err = disk.SyncDir(f.fs, f.fs.PathDir(path))
		}
		if err != nil {
			return sizeBytes, fmt.Errorf("failed to delete etcd's files: %w", err)
		}
		sizeBytes += size
	}
	if f.fs.PathBase(f.snap) == retainedDir {
		f.removeIfEmpty()
	}
	return sizeBytes, nil
}
