package store

import (
	"cmp"
	"errors"
	"fmt"
	"runtime"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// Open opens the database in opts.Dir and removes the remains of any interrupted Install or Stage.
func Open(opts Options) (*Store, error) { return open(opts.withDefaults(), nil) }

// open is like Open. keys holds the records of a database that has just been imported, or is nil.
func open(opts Options, keys *mvcc.Collector) (*Store, error) {
	s := newStore(opts)
	g, pos, err := s.openCurrent(keys)
	// A member with a corrupt database must keep voting until a peer has repaired it.
	cause := err
	if isDamage(cause) && opts.OnCorruptOpen != nil {
		g, pos, err = s.openPlaceholder(cause)
	}
	if err != nil {
		return nil, err
	}
	var refusal error // set if the member must not run with the placeholder
	if g.placeholder {
		refusal = opts.OnCorruptOpen(cause, pos.Config)
	}
	if refusal != nil && !errors.Is(cause, ErrIndexDiscarded) {
		s.release(g)
		return nil, refusal
	}
	// Both options apply only to Open, and not to later snapshots.
	s.opts.OnLoadProgress = nil
	s.opts.verify = false
	s.setCurrent(g, pos)
	s.rejections.skipThrough(pos.Index)
	if err := s.stager.removeOvertaken(); err != nil {
		opts.Logger.Warn("failed to remove a snapshot that is no longer needed", "error", err)
	}
	if !opts.Deterministic {
		s.startGoroutines()
		// The last shutdown may have interrupted their work. After an import, the store is closed
		// at once, which would only wait for the first step on the disk index and discard that.
		if keys == nil {
			s.indexer.trigger(g)
			s.pruner.trigger(g)
		}
	}
	if refusal != nil { // the index needs no peer, so it is rebuilt before the member runs
		if err := s.rebuildDiscardedIndex(); err != nil {
			err = fmt.Errorf("failed to rebuild the key index: %w", err)
			return nil, errors.Join(err, s.Close())
		}
	}
	return s, nil
}

// startGoroutines starts the background goroutines.
func (s *Store) startGoroutines() {
	s.running.Go(s.indexer.run)
	compacted := s.CompactRevision()
	s.running.Go(func() { s.pruner.run(compacted) })
	if s.opts.OnDamage != nil {
		s.running.Go(s.upkeep.run)
		s.upkeep.triggerMetadataCopy()
	}
}

// openCurrent opens the database that CURRENT names.
func (d *database) openCurrent(keys *mvcc.Collector) (*generation, group.Position, error) {
	var none group.Position
	p, err := d.opts.readPointer(currentFile)
	if err != nil {
		return nil, none, err
	}
	if err := d.opts.removeObsolete(p.name); err != nil {
		return nil, none, err
	}
	// This precedes everything that deletes the tables that the manifest does not list.
	if err := d.opts.checkLastRecord(p.name); err != nil {
		return nil, none, err
	}
	d.opts.removeUnfinishedTables(p.name)
	return d.openGeneration(d.opts, p.name, keys)
}

// removeUnfinishedTables deletes the output of an interrupted flush or compaction if the disk is
// nearly full. Pebble deletes those files too, but only after it has written a new manifest.
func (o Options) removeUnfinishedTables(name string) {
	if o.readOnly {
		return
	}
	hasSpace := disk.CheckSpace(o.FS, o.Dir, int64(o.WriteBufferBytes), 0) == nil
	if hasSpace {
		return
	}
	// A failure to lock or open the database recurs when the caller opens it, and is reported then.
	lock, err := o.lockPebble(name)
	if err != nil {
		return
	}
	defer lock.Close()
	db, err := o.openReadOnly()
	if err != nil {
		return
	}
	paths, listErr := o.unlistedTables(db, name)
	closeErr := db.Close()
	err = errors.Join(listErr, closeErr)
	if err == nil {
		err = o.removeFiles(paths)
	}
	if err != nil {
		o.Logger.Warn("failed to delete the unfinished files of the database", "error", err)
	}
}

// removeFiles deletes files, and stops at the first error.
func (o Options) removeFiles(paths []string) error {
	for _, path := range paths {
		if err := o.FS.Remove(path); err != nil {
			return err
		}
	}
	return nil
}

// openGeneration opens the named database and loads its key index and metadata. keys holds the
// records of the database, or is nil if they must be read from disk.
func (d *database) openGeneration(
	opts Options, name string, keys *mvcc.Collector,
) (*generation, group.Position, error) {
	var none group.Position
	g := &generation{name: name, blocks: d.opts.newBlockCache(), damage: new(damage)}
	defer g.blocks.Unref() // the database holds its own reference
	g.refs.Store(1)        // the store's own reference
	monitor := d.monitorOf(g)
	g.monitor = monitor
	opts.blocks = g.blocks
	db, err := opts.openPebble(name, openExisting, monitor)
	if err != nil {
		return nil, none, err
	}
	g.db = db
	pos, err := g.load(opts, keys)
	// Pebble reports some failures only to the monitor, even if the load has succeeded.
	failure := monitor.serve()
	if failure != nil {
		err = failure
	} else if isDamage(err) {
		recorded := g.damage.load().Err // preferred, because it names the file
		err = cmp.Or(recorded, asDamage(err))
	}
	if err != nil {
		err = d.discardIndexIfDamaged(g, err)
		monitor.pacer.stop()
		closeErr := db.Close()
		if closeErr != nil {
			d.opts.Logger.Warn("failed to close the database after a load error", "error", closeErr)
		}
		return nil, none, fmt.Errorf("failed to load the database in %s: %w", d.opts.join(name),
			err)
	}
	g.durableIndex.Store(uint64(pos.Index)) // everything was read from disk
	g.upgradeFormat(d.opts)
	d.open.add()
	return g, pos, nil
}

// monitorOf returns the monitor for a database that is being opened.
func (d *database) monitorOf(g *generation) *diskMonitor {
	monitor := &diskMonitor{
		fatal: d.opts.Fatal, sstablesChanged: d.sstablesChanged,
		onFlush: func() { g.flushed.Store(true) },
	}
	if d.opts.OnDamage != nil {
		// checkRead records the corruption. No caller is waiting for its result.
		monitor.damaged = func(err error) { _ = d.checkRead(g, err) }
	}
	return monitor
}

// load reads the metadata, and then builds the key index. The leases must be loaded first, because
// the keys are attached to them as they are read.
func (g *generation) load(o Options, keys *mvcc.Collector) (group.Position, error) {
	pos, err := g.loadMetadata()
	if err != nil {
		return pos, err
	}
	if o.OnCorruptOpen != nil { // offline commands inspect the database as it is
		if err := o.checkIndexKept(g.name); err != nil {
			return pos, err
		}
	}
	opts := mvcc.Options{
		ValueCacheBytes: o.ValueCacheBytes, Collector: keys, OnIndexBuild: o.OnIndexBuild,
		OnLoadProgress: o.OnLoadProgress, BuildBytes: o.IndexBuildBytes,
		SummaryBytes: o.SummaryBytes, Verify: o.verify, IndexBytes: o.IndexBytes,
		ReadOnly: o.readOnly, Readers: o.readers(), SkipSizeCheck: o.placeholder,
		OnRebuild: func(cause error) {
			o.Logger.Info("rebuilding the key index on disk; the keys are not affected",
				"cause", cause)
		},
		Leased: func(key string, id int64) { g.leases.Move(key, 0, lease.ID(id)) },
	}
	g.state, err = mvcc.Open(g.db, opts)
	if err != nil {
		return pos, err
	}
	g.checkpoints.add(nil, Checkpoint{pos.Index, g.state.Hash()}, g.state.Revision())
	return pos, nil
}

// readers returns mvcc.Options.Readers.
func (o Options) readers() int {
	if o.Deterministic {
		return 0 // the order of the reads from disk must be reproducible
	}
	return min(runtime.GOMAXPROCS(0), maxRangeReaders)
}

// loadMetadata loads everything except the keys.
func (g *generation) loadMetadata() (group.Position, error) {
	var none group.Position
	t, err := readTables(g.db.Reader)
	if err != nil {
		return none, err
	}
	g.published.Store(t)
	g.leases, err = lease.Load(g.db.Reader)
	if err != nil {
		return none, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	g.quotas, err = readQuotas(g.db.Reader)
	if err != nil {
		return none, err
	}
	users, err := readAuth(g.db.Reader)
	if err != nil {
		return none, err
	}
	g.auth.current.Store(users)
	return readPosition(g.db.Reader)
}

// readPosition returns the position that is stored in db. Every database has one.
func readPosition(db pebbledb.Reader) (group.Position, error) {
	var none group.Position
	value, closer, err := db.Get([]byte(metaPosition))
	if err != nil {
		return none, fmt.Errorf("%w: cannot read the applied index record: %w", ErrDamaged, err)
	}
	defer closer.Close()
	pos, err := group.DecodePosition(value)
	if err != nil {
		return none, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return pos, nil
}
