package store

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/durable"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	// stageTableBytes is the target size of the SSTables to which a received snapshot is written.
	stageTableBytes = 32 << 20
	// stageSyncBytes is the number of bytes after which an SSTable is written back to disk. An
	// fsync of a Raft log on the same disk has to wait for writeback in progress. At 32 MiB/s, its
	// p99 latency rises by 10% with 64 KiB, by 35% with 256 KiB, and by a factor of 2.7 with 1 MiB.
	stageSyncBytes = 64 << 10
	// stageReserveBytes is the disk space that must remain free after a snapshot is received,
	// because the Raft log keeps growing.
	stageReserveBytes = 256 << 20
	// bottomLevel is the level at which Pebble ingests SSTables that overlap nothing.
	bottomLevel = 6
)

// errNoDiskSpace is returned if a snapshot does not fit on the disk. The current database is
// unaffected.
var errNoDiskSpace = errors.New("not enough disk space")

// diskBytes estimates the size of the database on disk once it is fully flushed, rounded up to a
// whole MiB. It returns 0 if the size is unknown.
func (g *generation) diskBytes() uint64 {
	tables, err := pebbledb.Unwrap(g.db).EstimateDiskUsage([]byte{0}, []byte{0xff})
	if err != nil {
		return 0
	}
	return (tables + pebbledb.Unwrap(g.db).Metrics().MemTable.Size + 1<<20 - 1) &^ (1<<20 - 1)
}

// stagedRecords holds the records that the last Stage call collected for the key index, so that
// Install does not have to read them again. It is not persisted. It is dropped when the current
// database reaches the same index, because the snapshot is then no longer needed.
type stagedRecords struct {
	name  string
	index group.Index
	keys  *mvcc.Collector
}

// stager writes a snapshot next to the current database, where it waits for Install or Repair.
type stager struct {
	db      *database
	staging sync.Mutex // serializes Stage and Install
	staged  atomic.Pointer[stagedRecords]
}

// Stage implements group.StateMachine. It checks free disk space and writes the received snapshot
// to a separate database.
func (s *stager) Stage(pos group.Position, from io.Reader) error {
	return s.stage(pos, func(name string) (*mvcc.Collector, error) {
		return s.receive(name, pos, from)
	})
}

// stage calls create to write a database with the given name, and records it as staged at pos.
func (s *stager) stage(
	pos group.Position, create func(name string) (*mvcc.Collector, error),
) error {
	s.staging.Lock()
	defer s.staging.Unlock()
	s.db.mu.RLock()
	n, err := dbNumber(s.db.current.name)
	s.db.mu.RUnlock()
	if err != nil {
		return err
	}
	name := dbName(n + 1)
	s.staged.Store(nil)
	staged := &stagedRecords{name: name, index: pos.Index}
	p := pointer{name: name, index: pos.Index, term: pos.Term}
	err = s.db.opts.files().Stage(name, p.encode(), func() (err error) {
		staged.keys, err = create(name)
		return err
	})
	if err == nil {
		s.staged.Store(staged)
	}
	return err
}

func (s *stager) receive(name string, pos group.Position, from io.Reader) (*mvcc.Collector, error) {
	r := &streamReader{from: bufio.NewReaderSize(from, 64<<10)}
	got, diskBytes, err := r.header()
	if err != nil {
		return nil, err
	}
	if got.Index != pos.Index || got.Term != pos.Term {
		return nil, fmt.Errorf("received snapshot is at index %d of term %d, expected index %d "+
			"of term %d",
			got.Index, got.Term, pos.Index, pos.Term)
	}
	if err := s.db.opts.checkDiskSpace(diskBytes); err != nil {
		return nil, err
	}
	db, err := s.db.opts.openPebble(name, false, s.db.opts.newDiskMonitor())
	if err != nil {
		return nil, err
	}
	w := newTableWriter(s.db.opts, s.db.opts.join(name), pebbledb.Unwrap(db).TableFormat())
	keys := &mvcc.Collector{MaxBytes: s.buildBytes()}
	err = receiveInto(w, r, keys)
	if err == nil {
		err = pebbledb.Unwrap(db).Ingest(context.Background(), w.paths)
	}
	if err == nil {
		err = checkReceived(db, pos)
	}
	if err == nil {
		err = s.buildDiskIndex(transferContext(from), db, keys)
	}
	if err != nil {
		w.abandon()
		return nil, errors.Join(err, db.Close())
	}
	if err := db.Close(); err != nil {
		return nil, fmt.Errorf("failed to write the received snapshot: %w", err)
	}
	return keys, s.db.opts.syncDir()
}

// transferContext returns a context that ends if the transfer of a snapshot is canceled, as after
// an election. Only the transport's readers have one.
func transferContext(from io.Reader) context.Context {
	if transfer, ok := from.(interface{ Context() context.Context }); ok {
		return transfer.Context()
	}
	return context.Background()
}

// buildDiskIndex indexes a received database that has too many keys for memory. That can take
// minutes, for which Install would block the Raft log, as if its disk had stalled.
func (s *stager) buildDiskIndex(ctx context.Context, db pebbledb.DB, keys *mvcc.Collector) error {
	o, logged := s.db.opts, -1
	return keys.BuildDiskIndex(db, mvcc.Options{
		IndexBytes: o.IndexBytes, BuildBytes: keys.MaxBytes, SummaryBytes: o.SummaryBytes,
		Readers: o.readers(), OnIndexBuild: o.OnIndexBuild,
		OnLoadProgress: func(records, total int) error {
			if tenths := 10 * records / total; tenths > logged {
				logged = tenths
				o.Logger.Info("indexing the received snapshot", "changes", records, "of", total)
			}
			return context.Cause(ctx)
		},
	})
}

// buildBytes returns the memory for building the index of a snapshot, or 0 for no limit. The
// current index serves reads meanwhile.
func (s *stager) buildBytes() int64 {
	limit := s.db.opts.IndexBuildBytes
	if limit == 0 {
		return 0
	}
	g := s.db.generation()
	defer s.db.release(g)
	return max(limit-g.state.IndexBytes(), limit/2, 1)
}

// takeStaged returns the database that is staged at pos, and its records if they are in memory.
func (s *stager) takeStaged(pos group.Position) (name string, keys *mvcc.Collector, err error) {
	p, err := s.db.opts.readStaged()
	switch {
	case err != nil:
		return "", nil, err
	case p.name == "":
		return "", nil, fmt.Errorf("%w %d of term %d", group.ErrNotStaged, pos.Index, pos.Term)
	case p.index != pos.Index || p.term != pos.Term:
		return "", nil, fmt.Errorf(
			"%w %d of term %d: the staged snapshot is at index %d of term %d",
			group.ErrNotStaged, pos.Index, pos.Term, p.index, p.term)
	}
	if last := s.staged.Swap(nil); last != nil && last.name == p.name {
		keys = last.keys
	}
	return p.name, keys, nil
}

// dropRecords frees the collected records once the current database has reached their index.
func (s *stager) dropRecords(applied group.Index) {
	if last := s.staged.Load(); last != nil && applied >= last.index {
		s.staged.CompareAndSwap(last, nil)
	}
}

// checkDiskSpace returns an error if a snapshot of the given size does not fit on the disk. The
// check is skipped if the file system cannot report its free space.
func (o Options) checkDiskSpace(diskBytes uint64) error {
	usage, err := durable.DiskUsage(o.FS, o.Dir)
	if err != nil {
		o.Logger.Debug("failed to check free disk space", "error", err)
		return nil
	}
	if need := diskBytes + diskBytes/8 + stageReserveBytes; usage.AvailBytes < need {
		return fmt.Errorf("%w in %s to receive a snapshot: %d bytes required, %d available: free "+
			"up disk space; the transfer is retried automatically",
			errNoDiskSpace, o.Dir, need, usage.AvailBytes)
	}
	return nil
}

func receiveInto(w *tableWriter, r *streamReader, keys *mvcc.Collector) error {
	for {
		chunk, err := r.next()
		if err != nil {
			return err
		}
		if chunk == nil {
			return w.finish()
		}
		err = r.each(chunk, func(key, value []byte) error {
			if mvcc.IsDiskIndex(key) { // only older releases send it
				return nil
			}
			if err := keys.Add(key, value); err != nil {
				return r.malformed("%v", err)
			}
			return w.set(key, value)
		})
		if err != nil {
			return err
		}
	}
}

// tableWriter writes sorted records to SSTables for Pebble to ingest. Ingestion costs half as much
// as writing through the memtable, writes to disk at the rate at which data arrives, and leaves
// nothing to compact.
type tableWriter struct {
	opts    Options
	dir     string
	options sstable.WriterOptions

	paths   []string
	current *sstable.Writer // nil between tables
	end     []byte          // exclusive upper bound for the keys in current, or nil
}

func newTableWriter(o Options, dir string, format sstable.TableFormat) *tableWriter {
	var like pebble.Options
	setBlockSize(&like)
	like.EnsureDefaults()
	return &tableWriter{opts: o, dir: dir, options: like.MakeWriterOptions(bottomLevel, format)}
}

func (w *tableWriter) set(key, value []byte) error {
	if w.end != nil && bytes.Compare(key, w.end) >= 0 {
		if err := w.finish(); err != nil {
			return err
		}
	}
	if w.current == nil {
		if err := w.begin(); err != nil {
			return err
		}
		w.end = mvcc.TableEnd(key)
	}
	if err := w.current.Set(key, value); err != nil {
		return fmt.Errorf("failed to write the received snapshot: %w", oneLine{err})
	}
	if w.current.Raw().EstimatedSize() < stageTableBytes {
		return nil
	}
	return w.finish()
}

func (w *tableWriter) begin() error {
	path := w.opts.FS.PathJoin(w.dir, fmt.Sprintf("received-%06d", len(w.paths)+1))
	f, err := w.opts.FS.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("failed to write the received snapshot: %w", err)
	}
	f = vfs.NewSyncingFile(newTableFile(f, w.opts.Now), vfs.SyncingFileOptions{
		BytesPerSync: cmp.Or(w.opts.StageSyncBytes, stageSyncBytes),
	})
	w.paths = append(w.paths, path)
	w.current = sstable.NewWriter(objstorageprovider.NewFileWritable(f), w.options)
	return nil
}

// finish closes and syncs the current SSTable.
func (w *tableWriter) finish() error {
	if w.current == nil {
		return nil
	}
	err := w.current.Close()
	w.current, w.end = nil, nil
	if err != nil {
		return fmt.Errorf("failed to write the received snapshot: %w", oneLine{err})
	}
	return nil
}

// abandon closes the open SSTable after an error. The files are removed with their directory.
func (w *tableWriter) abandon() {
	if w.current != nil {
		_ = w.current.Close()
		w.current = nil
	}
}

// checkReceived rejects a snapshot that Install could not load. This must happen during staging,
// because a member cannot back out once it has accepted a snapshot.
func checkReceived(db pebbledb.DB, pos group.Position) error {
	g := &generation{db: db}
	got, err := g.loadMetadata()
	if err == nil {
		err = mvcc.CheckMetadata(db.Reader)
	}
	if err != nil {
		return fmt.Errorf("invalid snapshot: %w", err)
	}
	if got.Index != pos.Index || got.Term != pos.Term {
		return fmt.Errorf("invalid snapshot: %w: its data is at index %d of term %d, but its "+
			"header has index %d of term %d",
			ErrDamaged, got.Index, got.Term, pos.Index, pos.Term)
	}
	return nil
}
