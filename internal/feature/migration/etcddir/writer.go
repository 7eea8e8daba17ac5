package etcddir

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/util/disk"
)

const (
	// DefaultSegmentBytes is the size at which etcd starts a new WAL file.
	DefaultSegmentBytes = 64_000_000
	// tempPrefix starts the names of temporary files next to the database. etcd deletes them too.
	tempPrefix = "db.tmp."
	// syncEveryBytes spreads the flushing of a large file, which would otherwise delay WAL syncs.
	syncEveryBytes = 1 << 20
)

var errClosed = errors.New("etcd's data directory is closed")

// WriterOptions locates an etcd data directory.
type WriterOptions struct {
	FS vfs.FS
	// Path is the data directory. WAL is etcd's --wal-dir, or empty.
	Path, WAL string
	// SegmentBytes is the size of a WAL file. 0 selects DefaultSegmentBytes.
	SegmentBytes int64
}

// Writer updates an etcd data directory as etcd would. It is safe for concurrent use. After a
// failed write to the WAL, or a failed replacement of the database, all further writes fail.
type Writer struct {
	fs         vfs.FS
	path, snap string

	// checkpointMu serializes checkpoints. It is taken before mu.
	checkpointMu sync.Mutex

	mu       sync.Mutex
	err      error // the first failure, or errClosed
	wal      *wal
	lock     io.Closer // on the database
	received int       // the number of calls to ReceiveSnapshot, for temporary file names
	// bump caches the result of findBump for the current database.
	bump *int64
}

func newWriter(opts WriterOptions) *Writer {
	fs := opts.FS
	return &Writer{
		fs: fs, path: opts.Path, snap: fs.PathJoin(opts.Path, memberDir, snapDir),
		wal: &wal{
			fs: fs, dir: cmp.Or(opts.WAL, fs.PathJoin(opts.Path, memberDir, walDir)),
			segmentBytes: cmp.Or(opts.SegmentBytes, DefaultSegmentBytes),
			hard:         new(raftpb.HardState),
		},
	}
}

// Create creates the data directory of a member that joins a cluster: an empty database and a WAL
// without entries. walDir is etcd's --wal-dir, or empty. An interrupted call leaves no WAL, and can
// be repeated.
func Create(fs vfs.FS, path, walDir string, cluster, member uint64) error {
	// The first file is small, so that it does not depend on the options of the later Writer.
	w := newWriter(WriterOptions{FS: fs, Path: path, WAL: walDir, SegmentBytes: sectorBytes})
	if err := errors.Join(w.create(cluster, member), w.Close()); err != nil {
		return fmt.Errorf("failed to create etcd's data directory %s: %w", path, err)
	}
	return nil
}

func (w *Writer) create(cluster, member uint64) error {
	w.wal.metadata = appendNumber(appendNumber(nil, 1, member), 2, cluster)
	if _, err := decodeIdentity(w.wal.metadata); err != nil {
		return err
	}
	names, err := logFiles(w.fs, w.wal.dir)
	if err != nil {
		return err
	}
	if len(names) > 0 {
		return fmt.Errorf("%s already contains a WAL: %w", w.wal.dir, os.ErrExist)
	}
	if err := w.checkUnused(); err != nil {
		return err
	}
	err = errors.Join(disk.MakeDir(w.fs, w.snap), disk.MakeDir(w.fs, w.wal.dir))
	if err != nil {
		return err
	}
	empty, err := etcdsnap.Prepare(etcdsnap.State{
		Revisions: func(func(etcdsnap.Revision) error) error { return nil },
	})
	if err != nil {
		return err
	}
	if err := w.replaceFile(database, empty); err != nil {
		return err
	}
	return w.wal.cut(0, &Snapshot{})
}

// checkUnused fails if there is a database that is in use or contains data.
func (w *Writer) checkUnused() error {
	path := w.file(database)
	info, err := w.fs.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if w.lock, err = w.lockDatabase(path); err != nil || info.Size() == 0 {
		return err
	}
	return w.readDatabase(path, func(db *etcdsnap.Reader) error {
		if !db.IsEmpty() {
			return fmt.Errorf("%s already contains data: %w", path, os.ErrExist)
		}
		return nil
	})
}

// OpenWriter locks an etcd data directory and completes the recovery that etcd would perform: it
// erases a torn write, and installs a snapshot that the WAL already refers to. The error wraps
// ErrInUse if etcd or another Writer is using the directory.
func OpenWriter(opts WriterOptions) (*Writer, error) {
	w := newWriter(opts)
	if err := w.open(); err != nil {
		return nil, errors.Join(fmt.Errorf("data directory %s: %w", opts.Path, err), w.Close())
	}
	return w, nil
}

func (w *Writer) open() (err error) {
	if w.lock, err = w.lockDatabase(w.file(database)); err == nil {
		err = w.wal.open()
	}
	if errors.Is(err, ErrInUse) {
		return fmt.Errorf("%w: stop the other process first", err)
	} else if err != nil {
		return err
	}
	// This also makes the renames of a killed process durable.
	if err := w.removeFiles(func(name string) bool {
		return strings.HasPrefix(name, tempPrefix)
	}); err != nil {
		return err
	}
	index, err := w.databaseIndex(w.file(database))
	if err != nil || index >= w.wal.snapshot.Index {
		return err
	}
	received := w.file(receivedName(w.wal.snapshot.Index))
	if err := w.checkReceived(received, w.wal.snapshot.Index); err != nil {
		return fmt.Errorf("%w: the database ends at entry %d, and the WAL requires a snapshot: "+
			"%w: remove this member from the cluster and add it back with an empty data directory",
			ErrDamaged, index, err)
	}
	return w.replaceDatabase(received)
}

// Close syncs the WAL and releases the locks. It may be called more than once. The caller must
// first wait for WriteCheckpoint and ReceiveSnapshot.
func (w *Writer) Close() (err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil && w.wal.tail != nil {
		err = w.wal.sync()
	}
	w.err = errClosed
	err = errors.Join(err, w.wal.close(), closeAll(w.lock))
	w.lock = nil
	return err
}

// Identity returns the cluster ID and the member ID.
func (w *Writer) Identity() (cluster, member uint64) { return w.wal.id.cluster, w.wal.id.member }

// HardState returns the last hard state. Its commit index can be lower than the index of the
// database, because etcd does not sync the WAL when only the commit index changes.
func (w *Writer) HardState() *raftpb.HardState {
	w.mu.Lock()
	defer w.mu.Unlock()
	h := w.wal.hard
	return hardState(h.GetTerm(), h.GetVote(), h.GetCommit())
}

// LastSnapshot returns the newest snapshot record: the last checkpoint or installed snapshot.
func (w *Writer) LastSnapshot() Snapshot {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.wal.snapshot
}

// FirstIndex implements raft.Storage.
func (w *Writer) FirstIndex() (uint64, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.wal.baseIndex + 1, nil
}

// LastIndex implements raft.Storage.
func (w *Writer) LastIndex() (uint64, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.wal.lastIndex(), nil
}

// Term implements raft.Storage.
func (w *Writer) Term(index uint64) (uint64, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.wal.term(index)
}

// Entries implements raft.Storage. It reads the entries from the WAL files.
func (w *Writer) Entries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return nil, w.err
	}
	return w.wal.read(lo, hi, maxBytes)
}

// Append writes entries and then the hard state, which may be nil or empty. The entries replace any
// at or after their first index. With mustSync, everything written so far is durable on return.
func (w *Writer) Append(hard *raftpb.HardState, entries []*raftpb.Entry, mustSync bool) error {
	return w.update(func() error { return w.wal.append(hard, entries, mustSync) })
}

// Directory returns a read-only view of the files. The caller must close it, and must not write to
// the WAL while it calls Tail or CheckContents. For a joining member that has not received anything
// yet, Index is 0 and there are no members.
func (w *Writer) Directory() (*Directory, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return nil, w.err
	}
	d := &Directory{Path: w.path, WAL: w.wal.dir, fs: w.fs, snap: w.snap, mayBeEmpty: true}
	if err := d.read(); err != nil {
		return nil, errors.Join(fmt.Errorf("data directory %s: %w", w.path, err), d.Close())
	}
	return d, nil
}

// update runs a change under the mutex, and makes its failure permanent.
func (w *Writer) update(change func() error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		if err := change(); err != nil {
			w.err = fmt.Errorf("failed to update etcd's data directory %s: %w", w.path, err)
		}
	}
	return w.err
}

// file returns the path of a file next to the database.
func (w *Writer) file(name string) string { return w.fs.PathJoin(w.snap, name) }

func (w *Writer) lockDatabase(path string) (io.Closer, error) {
	lock, err := Lock(w.fs, path)
	if err == nil && runtime.GOOS == "windows" { // an open file could not be replaced
		return io.NopCloser(nil), lock.Close()
	}
	return lock, err
}

// replaceDatabase makes a synced file the database. The lock belongs to the file and not to its
// name, so the new file is locked first.
func (w *Writer) replaceDatabase(path string) error {
	lock, err := w.lockDatabase(path)
	if err != nil {
		return err
	}
	old := w.lock
	w.lock = lock
	return errors.Join(disk.Rename(w.fs, path, w.file(database)), closeAll(old))
}

func (w *Writer) readDatabase(path string, read func(*etcdsnap.Reader) error) error {
	d := &Directory{fs: w.fs}
	_, err := d.openDatabase(path)
	if err == nil {
		err = read(d.Database)
	}
	return errors.Join(err, d.Close())
}

func (w *Writer) databaseIndex(path string) (index uint64, err error) {
	err = w.readDatabase(path, func(db *etcdsnap.Reader) error {
		head, err := db.Head()
		index = head.ConsistentIndex
		return err
	})
	return index, err
}

// replaceFile atomically creates or replaces a file next to the database.
func (w *Writer) replaceFile(name string, content io.WriterTo) error {
	temp := w.file(tempPrefix + "new")
	if err := w.writeTemp(temp, content); err != nil {
		return err
	}
	return disk.Rename(w.fs, temp, w.file(name))
}

// writeTemp writes and syncs a file, and deletes it after an error.
func (w *Writer) writeTemp(path string, content io.WriterTo) error {
	f, err := createPrivate(w.fs, path)
	if err != nil {
		return err
	}
	f = vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: syncEveryBytes})
	if _, err = content.WriteTo(f); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		_ = w.fs.Remove(path)
		return fmt.Errorf("failed to write %s: %w", path, err)
	}
	return nil
}

// writeSnapFile writes the *.snap file from which etcd 3.5 and 3.6 start, and returns the snapshot
// record that refers to it.
func (w *Writer) writeSnapFile(snapshot *raftpb.Snapshot) (Snapshot, error) {
	m := snapshot.GetMetadata()
	s := Snapshot{Index: m.GetIndex(), Term: m.GetTerm(), Config: m.GetConfState()}
	if len(s.Config.GetVoters()) == 0 || s.Term == 0 {
		return s, fmt.Errorf("the snapshot at entry %d has no term or no voters", s.Index)
	}
	return s, w.replaceFile(s.fileName(), bytes.NewReader(encodeV2Snapshot(snapshot)))
}

// removeFiles deletes the matching files next to the database, and syncs the directory.
func (w *Writer) removeFiles(matches func(name string) bool) error {
	names, err := w.fs.List(w.snap)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !matches(name) {
			continue
		}
		if err := w.fs.Remove(w.file(name)); err != nil {
			return err
		}
	}
	return disk.SyncDir(w.fs, w.snap)
}

// createPrivate creates a file that only its owner can read, as etcd does.
func createPrivate(fs vfs.FS, path string) (vfs.File, error) {
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err == nil && isReal(fs) {
		_ = os.Chmod(path, 0o600) // some file systems have no permissions
	}
	return f, err
}

// closeAll closes those of its arguments that are not nil.
func closeAll(all ...io.Closer) (err error) {
	for _, c := range all {
		if c != nil {
			err = errors.Join(err, c.Close())
		}
	}
	return err
}
