package etcddir

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
)

const (
	memberDir = "member"
	snapDir   = "snap"
	walDir    = "wal"
	database  = "db"
)

// Exists reports whether path is the data directory of an etcd member.
func Exists(fs vfs.FS, path string) bool {
	guard, err := datadir.IsGuard(fs, databasePath(fs, path))
	return err == nil && !guard
}

// Name is the subdirectory of the data directory that holds all of etcd's files, except for a WAL
// that --wal-dir places elsewhere.
const Name = memberDir

// LastTxID returns the ID of the last bbolt transaction in the database. It increases whenever etcd
// starts.
func LastTxID(fs vfs.FS, path string) (uint64, error) {
	d := &Directory{fs: fs}
	_, err := d.openDatabase(databasePath(fs, path))
	if err != nil {
		return 0, errors.Join(fmt.Errorf("data directory %s: %w", path, err), d.Close())
	}
	return d.Database.TxID(), d.Close()
}

func databasePath(fs vfs.FS, path string) string {
	return fs.PathJoin(path, memberDir, snapDir, database)
}

// Directory is a locked etcd data directory. It is not safe for concurrent use.
type Directory struct {
	// Path is the data directory, and WAL is the WAL directory.
	Path, WAL string
	// Log holds the metadata of the WAL.
	Log *Log
	// Index and Term identify the last entry that was applied to the database.
	Index, Term uint64
	// Members lists the members as of Index, sorted by ID. Removed lists the IDs of removed
	// members.
	Members []etcdsnap.Member
	Removed []uint64
	// Version is the cluster version at the end of the WAL, or "" if none is recorded.
	Version string
	// Database reads the database as of Index.
	Database *etcdsnap.Reader

	fs   vfs.FS
	snap string // the directory of the database and the snapshot files
	file vfs.File
	lock io.Closer
	// mayBeEmpty accepts the directory of a joining member that has not received any members yet.
	mayBeEmpty bool

	membership *Membership // at Index
	v2         *v2Snapshot // the newest one, nil if there is none
}

// Open locks an etcd data directory and reads its metadata. wal is etcd's --wal-dir, or empty. The
// error wraps ErrInUse if etcd is running.
func Open(fs vfs.FS, path, wal string) (*Directory, error) {
	wal = cmp.Or(wal, fs.PathJoin(path, memberDir, walDir))
	return open(fs, path, fs.PathJoin(path, memberDir, snapDir), wal)
}

// OpenFiles is like Open, for files that are not in etcd's usual layout. snap is the directory of
// the database and the snapshot files, and wal is the directory of the WAL.
func OpenFiles(fs vfs.FS, snap, wal string) (*Directory, error) {
	return open(fs, snap, snap, wal)
}

// Lock prevents etcd from opening a database file until the result is closed. It returns ErrInUse
// if etcd is running. It does nothing unless fs is the operating system's file system.
func Lock(fs vfs.FS, database string) (io.Closer, error) {
	if !isReal(fs) {
		return io.NopCloser(nil), nil
	}
	return lockDatabase(database)
}

// isReal reports whether fs is, or wraps, the operating system's file system.
func isReal(fs vfs.FS) bool { return vfs.Root(fs) == vfs.Default }

func open(fs vfs.FS, path, snap, wal string) (*Directory, error) {
	lock, err := Lock(fs, fs.PathJoin(snap, database))
	if err != nil {
		return nil, fmt.Errorf("data directory %s: %w: stop etcd first", path, err)
	}
	d := &Directory{Path: path, WAL: wal, fs: fs, snap: snap, lock: lock}
	if err := d.read(); err != nil {
		return nil, errors.Join(fmt.Errorf("data directory %s: %w", path, err), d.Close())
	}
	return d, nil
}

// Close closes the files and releases the lock.
func (d *Directory) Close() (err error) {
	if d.file != nil {
		err = d.file.Close()
		d.file = nil
	}
	if d.lock != nil {
		err = errors.Join(err, d.lock.Close())
		d.lock = nil
	}
	return err
}

func (d *Directory) read() error {
	var err error
	if d.Log, err = ReadLog(d.fs, d.WAL, nil); err != nil {
		return err
	}
	head, err := d.openDatabase(d.fs.PathJoin(d.snap, database))
	if err != nil {
		return err
	}
	if snapRecord := d.Log.Newest(); head.ConsistentIndex < snapRecord.Index {
		// etcd received a snapshot from the leader, but stopped before it replaced the database.
		sent := d.fs.PathJoin(d.snap, receivedName(snapRecord.Index))
		if head, err = d.openDatabase(sent); errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("%w: the database ends at entry %d, the WAL starts at entry %d, "+
				"and %s is missing: restore that file, or remove this member from the cluster "+
				"and add it back with an empty data directory", ErrDamaged,
				head.ConsistentIndex, snapRecord.Index, sent)
		} else if err != nil {
			return err
		}
		if head.ConsistentIndex < snapRecord.Index {
			return fmt.Errorf("%w: %s ends at entry %d", ErrDamaged, sent, head.ConsistentIndex)
		}
	}
	d.Index, d.Term = head.ConsistentIndex, head.Term
	if term, ok := d.termOf(d.Index); ok {
		d.Term = term
	}
	if d.Index > 0 && d.Term == 0 {
		return fmt.Errorf("%w: the term of entry %d is not recorded", ErrDamaged, d.Index)
	}
	if d.Log.First > d.Index+1 {
		return fmt.Errorf("%w: the database ends at entry %d, but the WAL starts at entry %d: "+
			"restore the WAL, or remove this member from the cluster and add it back with an "+
			"empty data directory", ErrDamaged, d.Index, d.Log.First)
	}
	if err := d.findVersion(head.StorageVersion); err != nil {
		return err
	}
	return d.findMembers(head.StorageVersion)
}

// findVersion sets d.Version to the cluster version at the end of the WAL. If none has been
// decided, it uses the given storage version.
func (d *Directory) findVersion(storage string) (err error) {
	if d.Version, err = d.Database.ClusterVersion(); err != nil {
		return err
	}
	for _, e := range d.Log.history.cluster {
		if e.GetType() != raftpb.EntryNormal {
			continue
		}
		// CheckContents reports the entries that cannot be decoded.
		if req, _ := DecodeRequest(e); req.GetClusterVersionSet() != nil {
			d.Version = req.ClusterVersionSet.Ver
		}
	}
	if d.Version == "" || d.Version == undecidedVersion {
		d.Version = storage
	}
	return nil
}

// undecidedVersion is the version of a new cluster until all its members have been reached.
const undecidedVersion = "3.0.0"

// openDatabase opens a database file and makes it d.Database.
func (d *Directory) openDatabase(path string) (head etcdsnap.Head, err error) {
	f, err := d.fs.Open(path)
	if err != nil {
		return head, err
	}
	if d.file != nil {
		_ = d.file.Close()
	}
	d.file = f
	info, err := f.Stat()
	if err != nil {
		return head, err
	}
	if d.Database, err = etcdsnap.NewReader(path, f, info.Size(), true); err != nil {
		return head, err
	}
	return d.Database.Head()
}

// termOf returns the term of an entry, if the WAL's entries or snapshot records include it.
func (d *Directory) termOf(index uint64) (uint64, bool) {
	if term := d.Log.history.term(index); term != 0 {
		return term, true
	}
	for _, s := range d.Log.Snapshots {
		if s.Index == index && s.Term != 0 {
			return s.Term, true
		}
	}
	return 0, false
}

// Tail returns the WAL entries after Index, which the database does not reflect yet. Those after
// Log.Commit may be uncommitted.
func (d *Directory) Tail() ([]*raftpb.Entry, error) {
	if d.Log.Last <= d.Index {
		return nil, nil
	}
	t := &tail{after: d.Index}
	if _, err := ReadLog(d.fs, d.WAL, t); err != nil {
		return nil, err
	}
	if want := d.Log.Last - d.Index; uint64(len(t.entries)) != want {
		return nil, fmt.Errorf("%w: %s has %d entries after entry %d, expected %d", ErrDamaged,
			d.WAL, len(t.entries), d.Index, want)
	}
	return t.entries, nil
}

// tail is a Visitor that collects the entries after an index.
type tail struct {
	after   uint64
	entries []*raftpb.Entry
}

func (t *tail) Entry(e *raftpb.Entry) error {
	if e.GetIndex() <= t.after {
		return t.Restart()
	}
	if at := e.GetIndex() - t.after - 1; at <= uint64(len(t.entries)) {
		t.entries = append(t.entries[:at], e)
	}
	return nil
}

func (t *tail) Restart() error {
	t.entries = nil
	return nil
}
