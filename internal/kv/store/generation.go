package store

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/raft/statedir"
	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// database owns the current generation, and the lifetime of the store's goroutines. Every other
// part of a Store accesses the data through a reference that it acquires here.
type database struct {
	opts Options
	open openDatabases

	// mu guards closed and current. A reference is added under mu, so that a generation cannot be
	// replaced and closed between the read of current and the increment. Only the holder of
	// stager.staging changes current, and may therefore read it without mu.
	mu      sync.RWMutex
	closed  bool
	current *generation
	// These describe current, for callers that must not wait for mu.
	position atomic.Pointer[group.Position]
	level    atomic.Uint64
	damage   atomic.Pointer[damage]

	sstablesChanged chan struct{} // signaled when Pebble has written a table
	stop            chan struct{} // closed by Close, which then waits for running
	running         sync.WaitGroup
}

// generation is one open database, which stays current until a snapshot is installed. It is
// reference-counted and is closed when the last reference is released.
type generation struct {
	name    string // subdirectory of Options.Dir
	db      pebbledb.DB
	blocks  *blockCache // valid while db is open
	monitor *diskMonitor
	metrics recentMetrics
	state   *mvcc.State
	leases  *lease.Table
	quotas  *quotaTable

	published   atomic.Pointer[tables] // replaced by the apply goroutine; see tables
	checkpoints checkpoints
	auth        authTable

	// refs counts the users, including the store itself until Close or the next snapshot.
	refs atomic.Int64
	// once guards closeGeneration. refs can reach 0 again, because the state in memory remains
	// readable after Close.
	once         sync.Once
	durableIndex atomic.Uint64 // the last index known to be on disk; never decreases
	flushed      atomic.Bool   // a flush has completed, so durableIndex must be read again
	retired      atomic.Bool   // no longer needed; the last release discards the files
	// erasedRevision is the compaction revision up to which Reclaim has succeeded.
	erasedRevision atomic.Int64
	// freedRevision is the compaction revision up to which FreeSpace has freed the disk space.
	freedRevision atomic.Int64
	// durableMu makes callers of DurableIndex wait for the one that reads durableIndex again.
	durableMu sync.Mutex

	placeholder  bool // db is in memory, because the database could not be opened
	damage       *damage
	openedTables map[uint64]bool // by file number; belongs to upkeep.run
}

// tables returns the tables as of the last batch. The caller must not change them.
func (g *generation) tables() *tables { return g.published.Load() }

// acquire returns the current generation, which the caller must release. After Close, its
// Pebble database must not be used.
func (d *database) acquire() *generation {
	d.mu.RLock()
	defer d.mu.RUnlock()
	d.current.refs.Add(1)
	return d.current
}

// acquireDatabase is like acquire, but returns ErrClosed after Close.
func (d *database) acquireDatabase() (*generation, error) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if d.closed {
		return nil, ErrClosed
	}
	d.current.refs.Add(1)
	return d.current, nil
}

// acquireOpen is like acquireDatabase, but rejects a database that has failed.
func (d *database) acquireOpen() (*generation, error) {
	g, err := d.acquireDatabase()
	if err != nil {
		return nil, err
	}
	if err := g.damage.failed(); err != nil {
		d.release(g)
		return nil, err
	}
	return g, nil
}

// Readers returns the number of reads and background steps that use the current database.
func (d *database) Readers() int {
	d.mu.RLock()
	defer d.mu.RUnlock()
	// The store itself holds one reference. After Close it holds none, hence the lower bound.
	return max(int(d.current.refs.Load())-1, 0)
}

func (d *database) isClosed() bool {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.closed
}

// release drops one reference to g, and closes g if that was the last.
func (d *database) release(g *generation) {
	refs := g.refs.Add(-1)
	if refs == 0 {
		g.once.Do(func() { d.closeGeneration(g) })
	}
	if refs < 0 {
		// An extra release closes the database while it is in use.
		d.opts.Logger.Error("failed to release the database", "error",
			assert.Failed("%s has a reference to release, but the count is %d", g.name, refs))
	}
}

// openDatabases counts the generations that have not been closed.
type openDatabases struct {
	mu    sync.Mutex
	count int
	last  func() // called when count drops to 0
}

func (o *openDatabases) add() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.count++
}

// isOnlyOne reports whether every replaced generation has been closed.
func (o *openDatabases) isOnlyOne() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.count <= 1
}

func (o *openDatabases) remove() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.count--
	if o.count == 0 && o.last != nil {
		o.last()
	}
}

// AfterClose calls unlockDir once the store no longer changes its directory. Close does not wait
// for reads in progress, and their database stays open until they end. If there are none, unlockDir
// is called at once and its error is returned. Call AfterClose at most once, after Close.
func (d *database) AfterClose(unlockDir func() error) error {
	d.open.mu.Lock()
	defer d.open.mu.Unlock()
	if d.open.count == 0 {
		return unlockDir()
	}
	d.open.last = func() {
		if err := unlockDir(); err != nil {
			d.opts.Logger.Warn("failed to release the data directory", "error", err)
		}
	}
	return nil
}

// closeGeneration closes a generation that has no references left.
func (d *database) closeGeneration(g *generation) {
	defer d.open.remove()  // last, because it may let another process use the directory
	g.monitor.pacer.stop() // Pebble's Close waits for the running compactions
	err := g.db.Close()
	if g.retired.Load() {
		err = errors.Join(err, d.opts.discard(g.name))
	}
	if err != nil {
		d.opts.Logger.Warn("failed to close or remove a database that is no longer in use",
			"error", err)
	}
}

// Position implements group.StateMachine.
func (d *database) Position() group.Position { return *d.position.Load() }

// DurableIndex implements group.StateMachine.
func (d *database) DurableIndex() group.Index {
	g := d.acquire()
	defer d.release(g)
	g.durableMu.Lock()
	defer g.durableMu.Unlock()
	if !d.isClosed() {
		d.refreshDurableLocked(g)
	}
	return group.Index(g.durableIndex.Load())
}

// refreshDurableLocked reads the position in the flushed tables if a flush has completed. The Raft
// log is truncated up to that index (invariant R3), so an error leaves the earlier one in place.
func (d *database) refreshDurableLocked(g *generation) {
	// The flag is cleared before the read, so that a flush during the read is not missed.
	hasFlushed := g.flushed.CompareAndSwap(true, false)
	if !hasFlushed {
		return
	}
	index, err := statedir.DurableIndex(g.db, []byte(metaPosition))
	if err != nil {
		d.opts.Logger.Warn("failed to read the last durable index from the database", "error", err)
		// The next call retries. A corrupt record stays corrupt until the next flush replaces it.
		checkedErr := d.checkRead(g, err)
		if !isDamage(checkedErr) {
			g.flushed.Store(true)
		}
		return
	}
	// DurableIndex must never decrease.
	g.durableIndex.Store(max(g.durableIndex.Load(), uint64(index)))
}

// Flush implements group.StateMachine.
func (d *database) Flush() error {
	g, err := d.acquireDatabase()
	if err != nil {
		return err
	}
	defer d.release(g)
	if err := g.db.Flush(); err != nil {
		return fmt.Errorf("failed to flush the database: %w", err)
	}
	g.flushed.Store(true)
	return nil
}

// CheckGrowth returns disk.ErrInsufficient unless a job that fills the whole database, such as
// a restore, may add moreBytes to it.
func (d *database) CheckGrowth(moreBytes int64) error {
	g, err := d.acquireDatabase()
	if err != nil {
		return err
	}
	defer d.release(g)
	return g.db.CheckGrowth(moreBytes, d.Flush)
}

// Close implements group.StateMachine. Reads in progress complete normally, and later reads return
// ErrClosed.
func (d *database) Close() error {
	d.mu.Lock()
	if d.closed {
		d.mu.Unlock()
		return nil
	}
	d.closed = true
	g := d.current
	d.mu.Unlock()
	close(d.stop)
	d.running.Wait()
	readers := g.refs.Load() - 1 // the store itself holds one reference
	if readers > 0 {
		d.opts.Logger.Info("closing the database after the reads in progress complete", "readers",
			readers)
	}
	d.release(g)
	return nil
}

// setCurrent makes g, which is at pos, the current generation. The caller must hold mu, unless no
// other goroutine can use d yet.
func (d *database) setCurrent(g *generation, pos group.Position) {
	d.current = g
	d.level.Store(g.tables().level.load())
	d.position.Store(&pos)
	d.damage.Store(g.damage)
}

// PhysicalBytes returns the size of the database files plus the size of the memtables. It
// returns 0 if the database is closed or has failed.
func (d *database) PhysicalBytes() int64 {
	g, err := d.acquireOpen()
	if err != nil {
		return 0
	}
	defer d.release(g)
	m := d.fetchMetrics(g)
	return m.diskBytes + m.memTableBytes
}
