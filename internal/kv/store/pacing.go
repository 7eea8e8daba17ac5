package store

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

const (
	// A paced compaction works for paceSlice, and then pauses pacePauseFactor times as long as it
	// worked, but at most maxPacePause.
	paceSlice       = 500 * time.Microsecond
	pacePauseFactor = 3
	maxPacePause    = 10 * time.Millisecond
	// maxPacedRate is the highest write rate, in bytes per second, at which compactions are paced.
	// At higher rates, they need their full speed to keep up.
	maxPacedRate = 16 << 20
	// maxPacedFlushes limits the flushes that may queue up behind one paced compaction. Each adds a
	// table that reads must check.
	maxPacedFlushes = 16
)

// pacer slows down Pebble's compactions while the write rate is moderate. After pruning, they
// rewrite tables as fast as possible, which takes a core and delays the syncs of the Raft log. The
// zero value is ready for concurrent use.
type pacer struct {
	mu        sync.Mutex
	lastFlush time.Time // when it ended
	busy      bool      // the write rate between the last two flushes exceeded maxPacedRate
	queued    int       // flushes since the last compaction ended
	waiters   int       // callers that wait for a compaction

	stopped atomic.Bool // the database is being closed; see stop
}

func (p *pacer) flushEnded(flushedBytes uint64, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.busy = float64(flushedBytes) > maxPacedRate*now.Sub(p.lastFlush).Seconds()
	p.lastFlush = now
	p.queued++
}

func (p *pacer) compactionEnded() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queued = 0
}

func (p *pacer) addWaiters(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiters += n
}

// stop cancels each compaction at its next write to a pacedFile. Closing the database would
// otherwise wait seconds for the compactions.
func (p *pacer) stop() { p.stopped.Store(true) }

// pauseAfter returns how long a compaction should pause after it has worked for the given time.
func (p *pacer) pauseAfter(worked time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	fallsBehind := p.busy || p.queued >= maxPacedFlushes
	if p.waiters > 0 || fallsBehind {
		return 0
	}
	return min(pacePauseFactor*worked, maxPacePause)
}

// pacedFS applies a pacer to the files that compactions write. Flushes are never delayed. It must
// be passed to Pebble as a pointer, because Pebble compares file systems with ==.
type pacedFS struct {
	vfs.FS
	pacer *pacer
	now   func() time.Time
	sleep func(time.Duration)
}

// Unwrap implements vfs.FS.
func (fs *pacedFS) Unwrap() vfs.FS { return fs.FS }

// Create implements vfs.FS.
func (fs *pacedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || category != pebbledb.CompactionCategory {
		return f, err
	}
	return &pacedFile{File: f, fs: fs, resumed: fs.now()}, nil
}

// pacedFile is the output of a compaction. Pausing its writes pauses the compaction.
type pacedFile struct {
	vfs.File
	fs      *pacedFS
	resumed time.Time // the end of the last pause
}

// Write implements vfs.File.
func (f *pacedFile) Write(b []byte) (int, error) {
	if f.fs.pacer.stopped.Load() {
		return 0, pebble.ErrCancelledCompaction
	}
	if worked := f.fs.now().Sub(f.resumed); worked >= paceSlice {
		f.fs.sleep(f.fs.pacer.pauseAfter(worked))
		f.resumed = f.fs.now()
	}
	return f.File.Write(b)
}
