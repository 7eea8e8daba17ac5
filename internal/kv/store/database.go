package store

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"github.com/kvorum/kvorum/internal/util/chans"
	"github.com/kvorum/kvorum/internal/util/durable"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/internal/util/uncached"
)

// pebbleLogger logs Pebble's informational messages at debug level and its errors as warnings. It
// passes fatal errors to Options.Fatal.
type pebbleLogger struct{ o Options }

func (l pebbleLogger) Infof(format string, args ...any) {
	l.o.Logger.Debug("pebble: " + fmt.Sprintf(format, args...))
}
func (l pebbleLogger) Errorf(format string, args ...any) {
	l.o.Logger.Warn("pebble: " + fmt.Sprintf(format, args...))
}

// Fatalf must not return, because Pebble would continue as if the failed operation had succeeded.
func (l pebbleLogger) Fatalf(format string, args ...any) {
	err := fmt.Errorf("fatal error in database %s: %s", l.o.Dir, fmt.Sprintf(format, args...))
	for _, arg := range args {
		if cause, ok := arg.(error); ok && errors.Is(cause, fs.ErrNotExist) {
			err = fmt.Errorf("%w: %w", ErrDamaged, err)
		}
	}
	l.o.Fatal(err)
	panic(err)
}

// diskMonitor receives flush and failure events from a database. Its methods are also called from
// Pebble's goroutines.
type diskMonitor struct {
	fatal   func(error)
	flushed func() // called when more data has become durable
	// damaged, if set, receives corruption, which is then no failure.
	damaged       func(error)
	tablesChanged chan<- struct{} // may be nil
	manifest      manifest        // as it was before the database was opened
	// retrying is set from a compaction that corruption has failed until the pause that follows it.
	retrying atomic.Bool

	serving atomic.Bool
	failure atomic.Pointer[error] // the first failure
	// pruning is the compaction revision up to which records are being deleted, or 0.
	pruning atomic.Int64
	// movedEnd is the key after the last revision below the base level; see recordMovedEnd.
	movedEnd    atomic.Pointer[[]byte]
	pacer       pacer
	stall       writeStall
	io          pendingIO
	compression flushCompression
}

// failed records corruption or a failed write. A failure is returned as an error while the database
// is being opened, and is fatal afterwards.
func (w *diskMonitor) failed(err error) {
	if w.damaged != nil && isDamage(err) {
		w.damaged(err)
		return
	}
	w.failure.CompareAndSwap(nil, &err)
	if w.serving.Load() {
		w.fatal(err)
	}
}

// retryPause follows background work that has failed on corruption, which Pebble would repeat at
// once and forever. Closing the database waits for at most retryPauseStep.
const retryPause, retryPauseStep = 2 * time.Second, 20 * time.Millisecond

func (w *diskMonitor) pause(sleep func(time.Duration)) {
	for range retryPause / retryPauseStep {
		if sleep == nil || w.damaged == nil || w.pacer.stopped.Load() {
			return
		}
		sleep(retryPauseStep)
	}
}

// serve makes all later failures fatal and returns the first failure so far, if any.
func (w *diskMonitor) serve() error {
	w.serving.Store(true)
	if err := w.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// newDiskMonitor returns a monitor for a database that is being created. Every failure is fatal.
func (o Options) newDiskMonitor() *diskMonitor {
	w := &diskMonitor{fatal: o.Fatal, flushed: func() {}}
	w.serving.Store(true)
	return w
}

// newListener reports failed writes and corruption to the monitor. Other background failures, such
// as checking free space or deleting an obsolete file, are only logged, because Pebble retries them
// or can do without them.
func newListener(o Options, monitor *diskMonitor) *pebble.EventListener {
	failed := func(what string, err error) {
		monitor.failed(fmt.Errorf("database in %s: %s failed: %w", o.Dir, what, oneLine{err}))
	}
	// A flush with nothing to write also ends with an error. Only a flush that really failed is
	// then reported to BackgroundError as well.
	var flush atomic.Pointer[error]
	return &pebble.EventListener{
		FlushBegin: func(i pebble.FlushInfo) { monitor.stall.flushBegan(i.InputBytes) },
		FlushEnd: func(i pebble.FlushInfo) {
			monitor.stall.flushEnded()
			if i.Err != nil {
				flush.Store(&i.Err)
				return
			}
			if o.Now != nil && o.Sleep != nil {
				monitor.pacer.flushEnded(i.InputBytes, o.Now())
			}
			recordFlush(&monitor.compression, i)
			monitor.stall.flushes.Add(1)
			monitor.flushed()
			chans.Signal(monitor.tablesChanged)
		},
		CompactionEnd: func(i pebble.CompactionInfo) {
			monitor.pacer.compactionEnded()
			if chans.Signal(monitor.tablesChanged); isDamage(i.Err) {
				monitor.stall.corruption.Store(&i.Err)
				monitor.retrying.Store(true)
			}
			if i.Err != nil && !errors.Is(i.Err, pebble.ErrCancelledCompaction) {
				failed("compact", i.Err)
			}
			chans.Signal(monitor.stall.compactionEnded)
		},
		BackgroundError: func(err error) {
			last := flush.Load()
			switch {
			case last != nil && errors.Is(err, *last):
				monitor.serving.Store(true) // a load that writes the disk index would stall forever
				failed("flush", err)
			case isDamage(err):
				// A compaction holds Pebble's mutex here. The collector of statistics does not.
				if failed("read", err); !monitor.retrying.Load() {
					monitor.pause(o.Sleep)
				}
			default:
				o.Logger.Warn("pebble: background operation failed", "directory", o.Dir,
					"error", oneLine{err})
			}
		},
		DataCorruption: func(i pebble.DataCorruptionInfo) {
			monitor.failed(corruptFile(i.Path, i.Details))
		},
	}
}

// Target sizes of Pebble's SSTables.
const (
	flushTableBytes  = 64 << 20 // larger than all memtables of one flush combined
	mergedTableBytes = 4 << 20
)

// blockBytes is the SSTable block size. A read of one small value from disk takes about 40% longer
// with twice the size, and startup, which reads every block, takes that much longer with half.
const blockBytes = 8 << 10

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

// openPebble opens or creates the database in the named subdirectory of o.Dir.
func (o Options) openPebble(
	name string, mustExist bool, monitor *diskMonitor,
) (pebbledb.DB, error) {
	fs := o.FS
	if o.Now != nil && !o.Deterministic {
		fs = monitor.io.watch(fs, o.Now)
	}
	guard := &dirSyncGuard{FS: &tableFS{fs, o.Now}, logger: pebbleLogger{o}}
	defer guard.open.Store(true)
	opts := &pebble.Options{
		FS:                      durable.ForPebble(guard),
		Logger:                  pebbleLogger{o},
		DisableWAL:              true,
		ReadOnly:                o.readOnly,
		FormatMajorVersion:      pebble.FormatMajorVersion(o.formats[0].format), // a minimum
		MemTableSize:            o.MemTableBytes,
		MaxOpenFiles:            o.OpenTables,
		FileCache:               pebbledb.UnwrapFileCache(o.FileCache),
		DisableConsistencyCheck: o.salvaging,
		ErrorIfNotExists:        mustExist,
		ErrorIfExists:           !mustExist,
		L0CompactionThreshold:   4,
		L0StopWritesThreshold:   maxSublevels,
		// Large values can fill a memtable before the previous one is flushed. Allow several
		// memtables, so that a burst does not stall.
		MemTableStopWritesThreshold: int(max(o.WriteBufferBytes/o.MemTableBytes, 2)),
		// A flush writes its revisions as one SSTable, and every SSTable in L0 triggers a
		// compaction. A table that overlaps nothing below it, as is true of revision tables (see
		// mvcc.TableEnd), is then moved down without being rewritten. Two adjacent tables would be
		// merged instead.
		L0CompactionFileThreshold: 1,
		// These are the sizes for L0 and the level below it. Pebble doubles the size for each
		// further level.
		TargetFileSizes: [7]int64{flushTableBytes, mergedTableBytes},
		EventListener:   guard.watchFlushes(newListener(o, monitor)),
	}
	opts.Experimental.SpanPolicyFunc = func(key []byte) (pebble.SpanPolicy, []byte, error) {
		return pebble.SpanPolicy{}, monitor.tableEnd(key), nil
	}
	setBlockSize(opts)
	setCompression(opts, &monitor.compression)
	if o.Deterministic {
		opts.DisableAutomaticCompactions = true
		opts.DisableTableStats = true // they are read in the background
		opts.L0StopWritesThreshold = unlimitedSublevels
		opts.L0CompactionThreshold = unlimitedSublevels
	} else if o.Now != nil && o.Sleep != nil {
		opts.FS = &pacedFS{opts.FS, &monitor.pacer, o.Now, o.Sleep}
	}
	if mustExist && !o.Deterministic { // while a database is created, every failure is fatal
		opts.L0StopWritesThreshold = unlimitedSublevels
		monitor.stall.compactionEnded = make(chan struct{}, 1)
	}
	if o.blocks == nil {
		o.blocks = o.newBlockCache()
		defer o.blocks.Unref() // the database holds its own reference
	}
	opts.Cache = o.blocks.pebbleCache.(*pebble.Cache)
	if mustExist && !o.hasNewerFormat(name) {
		var err error
		monitor.manifest, err = o.verifyManifest(&uncached.Reader{FS: o.FS}, name, func() {})
		if err != nil {
			return pebbledb.DB{}, fmt.Errorf("failed to open the database in %s: %w", o.join(name),
				err)
		}
	}
	db, err := pebbledb.Open(o.join(name), opts, func() {
		if monitor.retrying.Swap(false) {
			monitor.pause(o.Sleep)
		}
	})
	if err != nil {
		switch err = (oneLine{err}); {
		case o.hasNewerFormat(name):
			err = fmt.Errorf("%w: %w: run the newer Kvorum version that wrote it", ErrNewerFormat,
				err)
		case mustExist && o.isAboutContents(name, err):
			err = fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		return pebbledb.DB{}, fmt.Errorf("failed to open the database in %s: %w", o.join(name), err)
	}
	return db, nil
}

// hasNewerFormat reports whether the named database has a format that this version of Pebble does
// not support. Pebble has no sentinel error for that.
func (o Options) hasNewerFormat(name string) bool {
	text, err := atomicfs.ReadMarker(durable.Rereading(o.FS), o.join(name), "format-version")
	if err != nil {
		return false
	}
	version, err := strconv.ParseUint(text, 10, 64)
	return err == nil && version > uint64(pebble.FormatNewest)
}

// isAboutContents reports whether Pebble failed to open the named database because of missing or
// invalid files. Pebble marks only some of those errors as corruption, and has no sentinel error
// for a database that this process has already opened.
func (o Options) isAboutContents(name string, err error) bool {
	if errors.As(err, new(interface{ Timeout() bool })) { // an error from a system call
		return errors.Is(err, fs.ErrNotExist)
	}
	lock, err := o.FS.Lock(o.FS.PathJoin(o.join(name), "LOCK"))
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return lock.Close() == nil
}

// oneLine wraps a Pebble error and collapses its message to a single line.
type oneLine struct{ error }

func (e oneLine) Error() string { return strings.Join(strings.Fields(e.error.Error()), " ") }
func (e oneLine) Unwrap() error { return e.error }
