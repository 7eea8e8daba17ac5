package store

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// diskMonitor is the state that one database shares with Pebble's callbacks: it receives their
// flush and failure events, and steers their pace, table boundaries and compression. Its methods
// are also called from Pebble's goroutines.
type diskMonitor struct {
	fatal   func(error) // Options.Fatal; may be nil if serve is never called
	onFlush func()      // called when more data has become durable
	// damaged, if set, receives corruption, which then does not count as a failure.
	damaged         func(error)
	sstablesChanged chan<- struct{} // may be nil
	manifest        manifest        // as it was before the database was opened
	// retrying is set when a compaction fails on corruption, until the pause that follows it.
	retrying atomic.Bool

	// serving makes a failure fatal. It is set once no caller could receive the error.
	serving atomic.Bool
	failure atomic.Pointer[error] // the first failure
	// undeleted has, as its keys, the paths of the obsolete tables that Pebble failed to delete.
	// Pebble tries again only when the database is opened.
	undeleted sync.Map
	// pruningRevision is the compaction revision up to which records are being deleted, or 0.
	pruningRevision atomic.Int64
	// movedEnd is the key after the last revision below the base level; see recordMovedEnd.
	movedEnd    atomic.Pointer[[]byte]
	pacer       pacer
	stall       writeStall
	io          pendingIO
	compression flushCompression
}

// fail passes corruption to m.damaged, if that is set, and records any other error as a failure.
// A failure is returned by serve while the database is being opened, and is fatal afterwards.
func (m *diskMonitor) fail(err error) {
	if m.damaged != nil && isDamage(err) {
		m.damaged(err)
		return
	}
	m.failure.CompareAndSwap(nil, &err)
	if m.serving.Load() {
		m.fatal(err)
	}
}

const (
	// retryPause follows background work that has failed on corruption, which Pebble would repeat
	// at once and forever.
	retryPause = 2 * time.Second
	// retryPauseStep is the longest that closing the database waits for such a pause.
	retryPauseStep = 20 * time.Millisecond
)

// pause sleeps for retryPause, or until the database is being closed. It does nothing if sleep is
// nil, or if corruption is fatal, because nothing is retried then.
func (m *diskMonitor) pause(sleep func(time.Duration)) {
	if sleep == nil || m.damaged == nil {
		return
	}
	for range retryPause / retryPauseStep {
		if m.pacer.stopped.Load() {
			return
		}
		sleep(retryPauseStep)
	}
}

// serve makes all later failures fatal and returns the first failure so far, if any.
func (m *diskMonitor) serve() error {
	m.serving.Store(true)
	if err := m.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// newDiskMonitor returns a monitor for a database that is being created. Every failure is fatal.
func (o Options) newDiskMonitor() *diskMonitor {
	m := &diskMonitor{fatal: o.Fatal, onFlush: func() {}}
	m.serving.Store(true)
	return m
}

// newReadOnlyMonitor returns a monitor for a database that is never written. It only records the
// first failure.
func newReadOnlyMonitor() *diskMonitor { return &diskMonitor{onFlush: func() {}} }

// newListener reports failed writes and corruption to the monitor. Other background failures, such
// as checking free space or deleting an obsolete file, are only logged, because Pebble retries them
// or can do without them.
func newListener(o Options, monitor *diskMonitor) *pebble.EventListener {
	l := &diskListener{opts: o, monitor: monitor}
	return &pebble.EventListener{
		FlushBegin:      func(i pebble.FlushInfo) { monitor.stall.flushBegan(i.InputBytes) },
		FlushEnd:        l.flushEnded,
		CompactionEnd:   l.compactionEnded,
		BackgroundError: l.backgroundError,
		TableDeleted: func(i pebble.TableDeleteInfo) {
			if i.Err != nil {
				monitor.undeleted.Store(i.Path, nil)
			}
		},
		DataCorruption: func(i pebble.DataCorruptionInfo) {
			monitor.fail(corruptFile(i.Path, i.Details))
		},
	}
}

// diskListener passes Pebble's events to a diskMonitor. It is safe for concurrent use.
type diskListener struct {
	opts    Options
	monitor *diskMonitor
	// flushErr is the last error with which a flush has ended. A flush with nothing to write also
	// has one. Only a flush that really failed is then reported to BackgroundError as well.
	flushErr atomic.Pointer[error]
}

func (l *diskListener) flushEnded(i pebble.FlushInfo) {
	monitor := l.monitor
	monitor.stall.flushEnded()
	if i.Err != nil {
		l.flushErr.Store(&i.Err)
		return
	}
	isPaced := l.opts.Now != nil && l.opts.Sleep != nil
	if isPaced {
		monitor.pacer.flushEnded(i.InputBytes, l.opts.Now())
	}
	recordFlush(&monitor.compression, i)
	monitor.stall.flushes.Add(1)
	monitor.onFlush()
	wait.Signal(monitor.sstablesChanged)
}

func (l *diskListener) compactionEnded(i pebble.CompactionInfo) {
	monitor := l.monitor
	monitor.pacer.compactionEnded()
	wait.Signal(monitor.sstablesChanged)
	// Apply must not wait for compactions that cannot succeed; see awaitWritable.
	if isDamage(i.Err) {
		monitor.stall.corruption.Store(&i.Err)
		monitor.retrying.Store(true)
	}
	denied := disk.IsInsufficient(i.Err)
	wasDenied := monitor.stall.denied.Swap(denied)
	if denied && !wasDenied { // the compaction is retried, so only the first denial is logged
		l.opts.Logger.Warn("postponed merging the database's files; free up disk space",
			"error", oneLine{i.Err})
	}
	hasFailed := i.Err != nil && !denied && !errors.Is(i.Err, pebble.ErrCancelledCompaction)
	if hasFailed {
		l.reportFailure("compact", i.Err)
	}
	wait.Signal(monitor.stall.compactionEnded)
}

func (l *diskListener) backgroundError(err error) {
	flushErr := l.flushErr.Load()
	isFailedFlush := flushErr != nil && errors.Is(err, *flushErr)
	switch {
	case isFailedFlush:
		// This failure is fatal even while the database is being opened, because a load that
		// writes the disk index would wait forever for the flush.
		l.monitor.serving.Store(true)
		l.reportFailure("flush", err)
	case disk.IsInsufficient(err):
		// compactionEnded has logged it.
	case isDamage(err):
		l.reportFailure("read", err)
		// A failed compaction holds Pebble's mutex here, so it must not pause. The collector of
		// table statistics does not hold the mutex. compactionEnded has just set retrying if this
		// is a compaction; at worst, the collector sees that flag too, and skips one pause.
		isCompaction := l.monitor.retrying.Load()
		if !isCompaction {
			l.monitor.pause(l.opts.Sleep)
		}
	default:
		l.opts.Logger.Warn("pebble: background operation failed", "directory", l.opts.Dir,
			"error", oneLine{err})
	}
}

func (l *diskListener) reportFailure(operation string, err error) {
	l.monitor.fail(fmt.Errorf("database in %s: %s failed: %w", l.opts.Dir, operation,
		oneLine{err}))
}
