package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strconv"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Target sizes of Pebble's SSTables.
const (
	flushTableBytes     = 64 << 20 // as large as all memtables together, by default
	compactedTableBytes = 4 << 20
)

// blockBytes is the SSTable block size. A read of one small value from disk takes about 40% longer
// with twice the size, and startup, which reads every block, takes that much longer with half.
const blockBytes = pebbledb.BlockBytes

// setBlockSize sets the block size of all levels to blockBytes.
func setBlockSize(opts *pebble.Options) {
	for i := range opts.Levels {
		opts.Levels[i].BlockSize = blockBytes
		opts.Levels[i].IndexBlockSize = 4 * blockBytes // most tables then need one index level
		// By default, a block is exceeded unless it is 90% full. A read of one large value would
		// then load two.
		opts.Levels[i].BlockSizeThreshold = 50
	}
}

// openMode says whether openPebble expects the database to exist.
type openMode int

const (
	createNew openMode = iota
	openExisting
)

// createPebble creates an empty database in the named subdirectory of o.Dir.
func (o Options) createPebble(name string) (pebbledb.DB, error) {
	return o.openPebble(name, createNew, o.newDiskMonitor())
}

// openPebble opens or creates the database in the named subdirectory of o.Dir.
func (o Options) openPebble(name string, mode openMode, monitor *diskMonitor) (pebbledb.DB, error) {
	files := o.FS
	if o.Now != nil && !o.Deterministic {
		files = monitor.io.watch(files, o.Now)
	}
	guard := &dirSyncGuard{FS: &tableFS{files, o.Now, o.SyncLog}, logger: pebbleLogger{o}}
	// While Pebble opens the database, it returns a failed sync of the directory as an error. Only
	// afterward must the guard treat every such failure as fatal.
	defer guard.open.Store(true)
	opts := pebbleOptions(o, mode, guard, monitor)
	if o.blocks == nil {
		o.blocks = o.newBlockCache()
		defer o.blocks.Unref() // the database holds its own reference
	}
	opts.Cache = o.blocks.pebbleCache.(*pebble.Cache)

	if o.replacesStall(mode) {
		monitor.stall.compactionEnded = make(chan struct{}, 1)
	}
	if mode == openExisting {
		var err error
		monitor.manifest, err = o.verifyClosed(name)
		if err != nil {
			return pebbledb.DB{}, fmt.Errorf("failed to open the database in %s: %w", o.join(name),
				err)
		}
	}
	// Pebble would repeat a compaction that has met corruption at once, and occupy a core with it.
	pauseBeforeRetry := func() {
		metCorruption := monitor.retrying.Swap(false)
		if metCorruption {
			monitor.pause(o.Sleep)
		}
	}
	db, err := pebbledb.Open(o.join(name), opts, pauseBeforeRetry)
	if err != nil {
		return pebbledb.DB{}, fmt.Errorf("failed to open the database in %s: %w", o.join(name),
			o.classifyOpenError(name, mode, oneLine{err}))
	}
	db.SetCacheBytes(o.BlockCacheBytes)
	return db, nil
}

// verifyClosed checks the format and the manifest of a database that is not open.
func (o Options) verifyClosed(name string) (manifest, error) {
	// The format comes first. The manifest of a newer one may look corrupt, and a rollback must not
	// start the repair of an intact database.
	if err := o.checkPebbleFormat(name); err != nil {
		return manifest{}, err
	}
	awaitWrites := func() {} // nothing writes the manifest
	return o.verifyManifest(&disk.UncachedReader{FS: o.FS}, name, awaitWrites)
}

// classifyOpenError wraps ErrDamaged around an error of Pebble, if that fits.
func (o Options) classifyOpenError(name string, mode openMode, err error) error {
	if mode == openExisting && o.isAboutContents(name, err) {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return err
}

// replacesStall reports whether writeStall takes the place of Pebble's stall. A new database keeps
// Pebble's, because every failure is fatal there, so the stall cannot last forever.
func (o Options) replacesStall(mode openMode) bool {
	return mode == openExisting && !o.Deterministic
}

// pebbleOptions returns Pebble's options, except for the block cache.
func pebbleOptions(
	o Options, mode openMode, guard *dirSyncGuard, monitor *diskMonitor,
) *pebble.Options {
	opts := &pebble.Options{
		FS:     disk.ForPebble(guard),
		Logger: pebbleLogger{o},
		// The Raft log is the write-ahead log. A crash keeps the batches up to the last flush.
		DisableWAL:              true,
		ReadOnly:                o.readOnly,
		FormatMajorVersion:      pebble.FormatMajorVersion(o.formats[0].format), // a minimum
		MemTableSize:            o.MemTableBytes,
		MaxOpenFiles:            o.OpenTables,
		FileCache:               pebbledb.UnwrapFileCache(o.FileCache),
		DisableConsistencyCheck: o.salvaging,
		ErrorIfNotExists:        mode == openExisting,
		ErrorIfExists:           mode == createNew,
		L0CompactionThreshold:   4, // sublevels; Pebble's default
		L0StopWritesThreshold:   maxSublevels,
		// Large values can fill a memtable before the previous one is flushed. Allow several
		// memtables, so that a burst does not stall. Pebble requires at least two.
		MemTableStopWritesThreshold: int(max(o.WriteBufferBytes/o.MemTableBytes, 2)),
		// A flush writes its revisions as one SSTable, and every SSTable in L0 triggers a
		// compaction. A table that overlaps nothing below it, as is true of revision tables (see
		// mvcc.TableEnd), is then moved down without being rewritten. Two adjacent tables would be
		// rewritten as one instead.
		L0CompactionFileThreshold: 1,
		// These are the sizes for L0 and the level below it. Pebble doubles the size for each
		// further level.
		TargetFileSizes: [7]int64{flushTableBytes, compactedTableBytes},
		EventListener:   guard.watchFlushes(newListener(o, monitor)),
	}
	// The policy is always the default. The callback only sets the key at which a table must end.
	opts.Experimental.SpanPolicyFunc = func(key []byte) (pebble.SpanPolicy, []byte, error) {
		return pebble.SpanPolicy{}, monitor.tableEnd(key), nil
	}
	setBlockSize(opts)
	setCompression(opts, &monitor.compression)
	if o.Deterministic {
		// Without compactions, L0 only grows, and a stall would never end.
		opts.DisableAutomaticCompactions = true
		opts.DisableTableStats = true // they are read in the background
		opts.L0StopWritesThreshold = unlimitedSublevels
		opts.L0CompactionThreshold = unlimitedSublevels
	} else if o.Now != nil && o.Sleep != nil {
		opts.FS = &pacedFS{opts.FS, &monitor.pacer, o.Now, o.Sleep}
	}
	if o.replacesStall(mode) {
		opts.L0StopWritesThreshold = unlimitedSublevels
	}
	return opts
}

// checkPebbleFormat returns ErrNewerFormat if this version of Pebble does not support the named
// database, for which Pebble has no sentinel error. It fails if it cannot read the format.
func (o Options) checkPebbleFormat(name string) error {
	text, err := atomicfs.ReadMarker(disk.Rereading(o.FS), o.join(name), "format-version")
	if isSystemCallError(err) {
		return manifest{path: o.join(name)}.corruptIfLost(err)
	}
	// A missing or invalid marker is corruption, which the caller finds when it opens the files.
	version, err := strconv.ParseUint(text, 10, 64)
	if err == nil && version > uint64(pebble.FormatNewest) {
		return fmt.Errorf("%w: Pebble's format is %d: run the newer Kvorum version that wrote it",
			ErrNewerFormat, version)
	}
	return nil
}

// isAboutContents reports whether Pebble failed to open the named database because of missing or
// invalid files. Pebble marks only some of those errors as corruption, and has no sentinel error
// for a database that this process has already opened.
func (o Options) isAboutContents(name string, err error) bool {
	if isSystemCallError(err) {
		return errors.Is(err, fs.ErrNotExist)
	}
	// If the lock is free, no other user of the database has caused the error.
	lock, err := o.lockPebble(name)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	unlockErr := lock.Close()
	return unlockErr == nil
}

// lockPebble takes the lock that Pebble holds while the named database is open.
func (o Options) lockPebble(name string) (io.Closer, error) {
	return o.FS.Lock(o.FS.PathJoin(o.join(name), "LOCK"))
}
