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

// importBatchBytes is the approximate size of one import batch. It bounds the memory that an import
// uses in addition to Pebble's memtable.
const importBatchBytes = 1 << 20

// Import is an initial database that is being populated.
type Import struct {
	db       pebbledb.DB
	batch    pebbledb.Batch // the records that have not been committed
	loader   *mvcc.Loader
	revision int64  // the latest revision; set by finish
	level    uint64 // the feature level
	// besideMember is set if a running member needs a reserve on the same disk.
	besideMember bool
}

// Revision returns the latest revision of the database. It is valid once CreateFrom has returned.
func (i *Import) Revision() int64 { return i.revision }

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
	i, err := opts.importInto(dbName(1), pos, members, compacted, pruned, fill)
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
		i, importErr = s.opts.importInto(name, pos, members, compacted, pruned, fill)
		return nil, importErr // an import collects no keys, so Install reads them
	})
	if err != nil {
		return nil, err
	}
	return i, s.Install(pos)
}

// importInto creates a durable database in the named subdirectory.
func (o Options) importInto(
	name string, pos group.Position, members []Member, compacted int64, pruned bool,
	fill func(*Import) error,
) (*Import, error) {
	db, err := o.createPebble(name)
	if err != nil {
		return nil, err
	}
	i := &Import{db: db, batch: db.NewBatch(), loader: mvcc.NewLoader(compacted, pruned)}
	i.besideMember = name != dbName(1) // only InstallFrom creates a later database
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
			return o.recount(db)
		}
		return nil
	}
	populateErr := populate()
	if err := o.closeImport(i, populateErr); err != nil {
		removeErr := o.FS.RemoveAll(o.join(name))
		return nil, fmt.Errorf("failed to import into %s: %w", o.join(name),
			errors.Join(err, removeErr))
	}
	return i, nil
}

// recount runs mvcc.Recount on db, and flushes the result.
func (o Options) recount(db pebbledb.DB) error {
	opts := mvcc.Options{
		IndexBytes: o.IndexBytes, BuildBytes: o.IndexBuildBytes, Readers: o.readers(),
	}
	if err := mvcc.Recount(db, opts); err != nil {
		return err
	}
	return db.Flush()
}

// closeImport closes the database of i, and returns populateErr with any error of its own. If there
// is none, the database is durable, as it must be before a pointer file names it.
func (o Options) closeImport(i *Import, populateErr error) error {
	batchErr := i.batch.Close()
	closeErr := i.db.Close()
	if err := errors.Join(populateErr, batchErr, closeErr); err != nil {
		return err
	}
	return o.syncDir()
}

// Change adds one revision of a key. Changes must be added in ascending revision order.
func (i *Import) Change(c mvcc.Change) error {
	if err := i.loader.Add(i.batch, c); err != nil {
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

// SetFeatureLevel sets the feature level, which is 0 by default.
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

// finish writes the metadata that every database has, and makes the database durable.
func (i *Import) finish(pos group.Position, members []Member) error {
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
