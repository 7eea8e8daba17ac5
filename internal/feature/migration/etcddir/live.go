package etcddir

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
)

// Limits of CheckLive. A read of the WAL is expensive, and fails only if etcd starts or purges a
// file. A read of the database is cheap, and must fit between two of etcd's commits.
const (
	maxLiveLogReads      = 3
	maxLiveDatabaseReads = 50
)

// errBusy is returned if the database changed during every attempt to read it.
var errBusy = errors.New("etcd kept changing its database while it was being read: retry")

// CheckLive is like Open followed by CheckContents, for a directory on which etcd may be running.
// It takes no lock, and does not decode the entries that the database does not reflect yet. wal is
// etcd's --wal-dir, or empty.
func CheckLive(fs vfs.FS, path, wal string) (log *Log, err error) {
	wal = cmp.Or(wal, fs.PathJoin(path, memberDir, walDir))
	d := &Directory{Path: path, WAL: wal, fs: fs, snap: fs.PathJoin(path, memberDir, snapDir)}
	defer d.Close()
	for range maxLiveLogReads {
		if d.Log, err = ReadLog(fs, wal, nil); err == nil {
			if d.v2, err = d.readV2Snapshot(); err == nil {
				break
			}
		}
	}
	if err == nil {
		err = d.checkV2()
	}
	if err == nil {
		err = d.readLiveDatabase((*etcdsnap.Reader).CheckContents)
	}
	if err != nil {
		return nil, fmt.Errorf("data directory %s: %w", path, err)
	}
	return d.Log, nil
}

// HasAuth reports whether authentication is enabled in the database of a directory on which etcd
// may be running.
func HasAuth(fs vfs.FS, path string) (enabled bool, err error) {
	d := &Directory{Path: path, fs: fs}
	defer d.Close()
	err = d.readLiveDatabase(func(database *etcdsnap.Reader) error {
		auth, err := database.Auth()
		enabled = auth != nil && auth.Enabled
		return err
	})
	return enabled, err
}

// readLiveDatabase trusts a result only if no transaction committed during the read, because
// bbolt reuses the pages of a transaction once the next one has committed.
func (d *Directory) readLiveDatabase(read func(*etcdsnap.Reader) error) error {
	path := databasePath(d.fs, d.Path)
	for range maxLiveDatabaseReads {
		d.Database = nil
		_, err := d.openDatabase(path)
		if err == nil {
			err = read(d.Database)
		}
		before := d.Database
		d.Database = nil
		_, _ = d.openDatabase(path) // only the transaction ID is needed
		if txID(before) == txID(d.Database) {
			return err
		}
	}
	return errBusy
}

// txID returns 0 for a database that could not be opened.
func txID(r *etcdsnap.Reader) uint64 {
	if r == nil {
		return 0
	}
	return r.TxID()
}
