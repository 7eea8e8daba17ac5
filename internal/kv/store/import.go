package store

import (
	"errors"
	"fmt"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// importBatchBytes is the approximate size of one batch of leases, summaries and metadata.
const importBatchBytes = 1 << 20

// Import is an initial database that is being populated.
type Import struct {
	db        pebbledb.DB
	opts      Options
	batch     pebbledb.Batch  // the metadata that has not been committed
	tables    recordWriter    // receives the revisions
	keys      *mvcc.Collector // saves reading the revisions again for the key index
	loader    *mvcc.Loader
	summaries mvcc.Summarizer
	revision  int64  // the latest revision; set by finish
	level     uint64 // the feature level
	// besideMember is set if a running member needs a reserve on the same disk.
	besideMember bool
}

// recordWriter hides a *tableWriter. Import must not reach Pebble's types; see package pebbledb.
type recordWriter interface {
	set(key, value []byte) error
	ingest(pebbledb.DB) error
	abandon()
}

// Revision returns the latest revision of the database. It is valid once CreateFrom has returned.
func (i *Import) Revision() int64 { return i.revision }

// Open opens the database that CreateFrom has created. It is faster than the function Open, and
// is meant for the last steps of a restore: it does not begin to prune or to write the disk index.
func (i *Import) Open() (*Store, error) {
	keys := i.keys
	i.keys = nil // building the key index consumes the records
	return open(i.opts, keys)
}

// CreateFrom is like Create, but calls fill to populate the database. compacted is the compaction
// revision of the source, or 0 if it was never compacted; for pruned, see mvcc.NewLoader. Creation
// is atomic: after an error or a crash, Exists reports false.
func CreateFrom(
	opts Options, pos group.Position, members []Member, compacted int64, pruned bool,
	fill func(*Import) error,
) (*Import, error) {
	opts = opts.withDefaults()
	if err := opts.makeDir(); err != nil {
		return nil, err
	}
	keys := &mvcc.Collector{MaxBytes: opts.IndexBuildBytes}
	i, err := importInto(opts, dbName(1), keys, pos, members, compacted, pruned, fill)
	if err != nil {
		return nil, err
	}
	return i, opts.writePointer(currentFile, pointer{name: dbName(1)})
}

// InstallFrom is like CreateFrom, but replaces the database of an open store, as Install does.
func (s *Store) InstallFrom(
	pos group.Position, members []Member, compacted int64, pruned bool, fill func(*Import) error,
) (*Import, error) {
	var i *Import
	err := s.stager.stage(pos, func(name string) (_ *mvcc.Collector, importErr error) {
		keys := &mvcc.Collector{MaxBytes: s.stager.buildBytes()}
		i, importErr = importInto(s.opts, name, keys, pos, members, compacted, pruned, fill)
		return keys, importErr
	})
	if err != nil {
		return nil, err
	}
	return i, s.Install(pos)
}

// importInto creates a durable database in the named subdirectory.
func importInto(
	o Options, name string, keys *mvcc.Collector, pos group.Position, members []Member,
	compacted int64, pruned bool, fill func(*Import) error,
) (*Import, error) {
	db, err := o.createPebble(name)
	if err != nil {
		return nil, err
	}
	tables := newTableWriter(o, o.join(name), pebbledb.Unwrap(db).TableFormat())
	i := &Import{
		db: db, opts: o, batch: db.NewBatch(), keys: keys,
		tables:    &overlappedWriter{tables: tables},
		loader:    mvcc.NewLoader(compacted, pruned),
		summaries: mvcc.Summarizer{SummaryBytes: o.SummaryBytes},
	}
	i.besideMember = name != dbName(1) // only InstallFrom creates a later database
	tables.space.Check = i.checkTableSpace
	// A wrong claim to be pruned would look like lost records at every start, so it is recounted.
	needsRecount := pruned && compacted > 0
	populate := func() error {
		if err := fill(i); err != nil {
			return err
		}
		if err := i.finish(pos, members); err != nil {
			return err
		}
		if needsRecount {
			return i.recount()
		}
		return nil
	}
	populateErr := populate()
	if err := i.close(populateErr); err != nil {
		removeErr := o.FS.RemoveAll(o.join(name))
		return nil, fmt.Errorf("failed to import into %s: %w", o.join(name),
			errors.Join(err, removeErr))
	}
	return i, nil
}

// recount corrects the logical size, and flushes the result.
func (i *Import) recount() error {
	o := i.opts
	opts := mvcc.Options{
		IndexBytes: o.IndexBytes, BuildBytes: o.IndexBuildBytes, Readers: o.readers(),
	}
	if err := i.keys.Recount(i.db, opts); err != nil {
		return err
	}
	return i.db.Flush()
}

// close closes the database of i, and returns populateErr with any error of its own. If there is
// none, the database is durable, as it must be before a pointer file names it.
func (i *Import) close(populateErr error) error {
	i.tables.abandon()
	batchErr := i.batch.Close()
	closeErr := i.db.Close()
	if err := errors.Join(populateErr, batchErr, closeErr); err != nil {
		return err
	}
	return i.opts.syncDir()
}

// Change adds one revision of a key. Changes must be added in ascending revision order.
func (i *Import) Change(c mvcc.Change) error {
	key, value, err := i.loader.Add(c)
	if err != nil {
		return err
	}
	if err := i.keys.Add(key, value); err != nil {
		return err
	}
	if i.level >= level.Summaries {
		if err := i.summaries.Add(i.batch, c.Revision, value); err != nil {
			return err
		}
	}
	if err := i.tables.set(key, value); err != nil {
		return err
	}
	return i.commit(importBatchBytes)
}

// Lease adds a lease. Keys are attached to it through their lease IDs.
func (i *Import) Lease(l lease.Lease) error {
	key := lease.RecordKey(l.ID)
	value := lease.AppendRecord(nil, l)
	// The lease comes from another system. An invalid record would make the first start fail.
	if _, err := lease.DecodeRecord(key, value); err != nil {
		return err
	}
	i.loader.Roll(key, value)
	if err := i.batch.Set(key, value); err != nil {
		return err
	}
	return i.commit(importBatchBytes)
}

// Auth adds users and roles.
func (i *Import) Auth(t auth.Table) error {
	return t.Records(func(key, value []byte) error {
		i.loader.Roll(key, value)
		return i.batch.Set(key, value)
	})
}

// SetFeatureLevel sets the feature level, which is 0 by default. It must precede Change.
func (i *Import) SetFeatureLevel(to uint64) error {
	if to > level.Max {
		return fmt.Errorf("%w: it is at feature level %d, but this binary supports only level %d: "+
			"run the newer Kvorum version that wrote it", ErrNewerFormat, to, level.Max)
	}
	i.level = to
	return nil
}

// AdvanceRevision records that a revision was used, even if no change at that revision remains.
func (i *Import) AdvanceRevision(revision int64) { i.loader.AdvanceRevision(revision) }

// commit writes the batch if it holds at least minBytes.
func (i *Import) commit(minBytes int) error {
	if i.batch.Len() < minBytes {
		return nil
	}
	if err := i.checkSpace(); err != nil {
		return err
	}
	if err := i.batch.Commit(); err != nil {
		return err
	}
	i.batch.Reset()
	return nil
}

// checkSpace precedes the commit of a batch, because a flush that finds the disk full is fatal.
func (i *Import) checkSpace() error {
	if i.besideMember {
		return i.db.CheckGrowth(int64(i.batch.Len()), i.db.Flush)
	}
	return i.db.CheckSpace(int64(i.batch.Len()), 0, i.db.Flush)
}

// checkTableSpace is the disk.Job.Check for the revisions. It leaves the space for the next flush.
func (i *Import) checkTableSpace(moreBytes, writtenBytes int64) error {
	if !i.besideMember {
		writtenBytes = 0 // nothing else needs a reserve
	}
	return i.db.CheckSpace(moreBytes, writtenBytes, i.db.Flush)
}

// finish writes the metadata that every database has, and makes the database durable.
func (i *Import) finish(pos group.Position, members []Member) error {
	if err := i.tables.ingest(i.db); err != nil {
		return err
	}
	revision, err := i.loader.Finish(i.batch)
	if err != nil {
		return err
	}
	i.revision = revision
	if err := writeRequired(i.batch, i.level, pos, members); err != nil {
		return err
	}
	if err := i.commit(0); err != nil {
		return err
	}
	return i.db.Flush()
}
