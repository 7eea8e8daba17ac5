package store

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/raft/statedir"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// database owns the current generation, and the lifetime of the store's goroutines. Every other
// part of a Store accesses the data through a reference that it acquires here.
type database struct {
	opts Options
	open openDatabases

	mu       sync.RWMutex
	closed   bool
	current  *generation
	position atomic.Pointer[group.Position]
	level    atomic.Uint64          // the feature level of current
	damage   atomic.Pointer[damage] // that of current

	tablesChanged chan struct{} // signaled when Pebble has written a table
	stop          chan struct{} // closed by Close, which then waits for running
	running       sync.WaitGroup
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

	published   atomic.Pointer[tables]
	checkpoints checkpoints

	auth    authTable
	refs    atomic.Int64
	durable atomic.Uint64 // the last index known to be on disk
	flushed atomic.Bool   // a flush has completed, so durable must be read again
	retired atomic.Bool   // replaced by a snapshot; the files are deleted after the last release
	once    sync.Once     // guards closeGeneration
	// durableMu makes callers of DurableIndex wait for the one that reads durable again.
	durableMu sync.Mutex

	placeholder  bool // db is in memory, because the database could not be opened
	damage       *damage
	openedTables map[uint64]bool // by file number; belongs to upkeep.run
}

// tables returns the tables as of the last batch. The caller must not change them.
func (g *generation) tables() *tables { return g.published.Load() }

// generation returns the current open database, which the caller must release. After Close, its
// Pebble database must not be used.
func (d *database) generation() *generation {
	d.mu.RLock()
	defer d.mu.RUnlock()
	d.current.refs.Add(1)
	return d.current
}

// acquireDatabase is like generation, but returns ErrClosed after Close.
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

// Readers returns the number of reads in progress.
func (d *database) Readers() int {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return max(int(d.current.refs.Load())-1, 0) // the store itself holds one reference
}

func (d *database) isClosed() bool {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.closed
}

func (d *database) release(g *generation) {
	if g.refs.Add(-1) == 0 {
		g.once.Do(func() { d.closeGeneration(g) })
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

func (o *openDatabases) remove() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.count--; o.count == 0 && o.last != nil {
		o.last()
	}
}

// AfterClose calls release once the store no longer changes its directory. Close does not wait for
// reads in progress, and their database stays open until they end. If there are none, release is
// called at once and its error is returned. Call AfterClose at most once, after Close.
func (d *database) AfterClose(release func() error) error {
	d.open.mu.Lock()
	defer d.open.mu.Unlock()
	if d.open.count == 0 {
		return release()
	}
	d.open.last = func() {
		if err := release(); err != nil {
			d.opts.Logger.Warn("failed to release the data directory", "error", err)
		}
	}
	return nil
}

// closeGeneration closes a generation that has no references left.
func (d *database) closeGeneration(g *generation) {
	defer d.open.remove()
	g.monitor.pacer.stop()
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
	g := d.generation()
	defer d.release(g)
	g.durableMu.Lock()
	defer g.durableMu.Unlock()
	if !d.isClosed() && g.flushed.CompareAndSwap(true, false) {
		if index, err := statedir.DurableIndex(g.db, []byte(metaPosition)); err != nil {
			d.opts.Logger.Warn("failed to read the last durable index from the database", "error",
				err)
			g.flushed.Store(!isDamage(d.checkRead(g, err))) // if corrupt, await the next flush
		} else {
			g.durable.Store(max(g.durable.Load(), uint64(index)))
		}
	}
	return group.Index(g.durable.Load())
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
	if n := g.refs.Load(); n > 1 {
		d.opts.Logger.Info("closing the database after the reads in progress complete", "readers",
			n-1)
	}
	d.release(g)
	return nil
}

func (d *database) setCurrent(g *generation, pos group.Position) {
	d.current = g
	d.level.Store(g.tables().level.load())
	d.position.Store(&pos)
	d.damage.Store(g.damage)
}

// PhysicalBytes returns the size of the database files plus the size of the memtables.
func (d *database) PhysicalBytes() int64 {
	g, err := d.acquireOpen()
	if err != nil {
		return 0
	}
	defer d.release(g)
	m := d.metrics(g)
	return m.diskBytes + m.memTableBytes
}
