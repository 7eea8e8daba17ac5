package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

const (
	// metaCatalog is a key prefix, followed by the 8-byte ID of a record. The value is the 8-byte
	// version of the catalog after the record was last set, and then the record.
	metaCatalog = "mcatalog/"
	// MaxCatalogRecords limits the records of the catalog.
	MaxCatalogRecords = 1 << 16
	// catalogVersionBytes is the size of the version that precedes a stored record.
	catalogVersionBytes = 8
)

// Errors that reject a command.CatalogChange.
var (
	ErrCatalogChanged = errors.New("the catalog of logical clusters has changed since it was read")
	ErrCatalogFull    = fmt.Errorf("the catalog has reached its limit of %d logical clusters, "+
		"including all that were deleted", MaxCatalogRecords)
)

// Catalog is the replicated list of logical clusters. It is immutable. Records are never removed,
// so that the absence of one cannot be mistaken for a deletion.
type Catalog struct {
	// Version counts the changes.
	Version uint64
	// Records maps the ID of each logical cluster to its record, which the store does not decode.
	Records map[uint64]string
}

// Catalog returns the catalog as of this member's applied index.
func (r *metadataReader) Catalog() Catalog {
	g := r.db.acquire()
	defer r.db.release(g)
	return g.tables().catalog.load()
}

// changeCatalog sets one record.
func (a *applier) changeCatalog(c *command.CatalogChange) error {
	old := a.catalog.load()
	// The proposer's decision is based on the whole catalog, so any later change invalidates it.
	if c.IfVersion != old.Version {
		return ErrCatalogChanged
	}
	_, exists := old.Records[c.ID]
	if !exists && len(old.Records) >= MaxCatalogRecords {
		return ErrCatalogFull
	}
	next := Catalog{Version: old.Version + 1, Records: make(map[uint64]string, len(old.Records)+1)}
	maps.Copy(next.Records, old.Records)
	next.Records[c.ID] = string(c.Record)
	a.catalog.set(next)
	key, value := catalogRecord(c.ID, next.Version, c.Record)
	a.Roll(key, value)
	a.catalog.unwritten = append(a.catalog.unwritten, keyValue{key, value})
	return nil
}

// catalogTable holds the catalog. Each record has its own key, so a change writes only that record.
type catalogTable struct {
	cell[Catalog]
	unwritten []keyValue // set by the current batch, in order
}

type keyValue struct{ key, value []byte }

func (t *catalogTable) write(b pebbledb.Batch) error {
	for _, record := range t.unwritten {
		if err := b.Set(record.key, record.value); err != nil {
			return err
		}
	}
	return nil
}

func (t *catalogTable) forgetChanges() {
	t.changed = false
	t.unwritten = nil
}

// catalogRecord returns the Pebble key and value of a record; see metaCatalog.
func catalogRecord(id, version uint64, record []byte) (key, value []byte) {
	key = binary.BigEndian.AppendUint64([]byte(metaCatalog), id)
	value = binary.BigEndian.AppendUint64(nil, version)
	return key, append(value, record...)
}

// ImportCatalog adds records to the catalog of a database that is being restored. They are visible
// once the database is opened again.
func (s *Store) ImportCatalog(records map[uint64]string) error {
	g, err := s.acquireOpen()
	if err != nil {
		return err
	}
	defer s.release(g)
	batch := g.db.NewBatch()
	defer batch.Close()
	w := g.state.Begin(batch)
	version := g.tables().catalog.load().Version + 1
	// Every restored member must compute the same rolling hash, so the order is fixed.
	for _, id := range slices.Sorted(maps.Keys(records)) {
		key, value := catalogRecord(id, version, []byte(records[id]))
		w.Roll(key, value)
		if err := batch.Set(key, value); err != nil {
			return errors.Join(err, w.Abort())
		}
	}
	return w.Commit()
}

func (t *catalogTable) read(db pebbledb.Reader) error {
	iter, err := db.NewIter(withPrefix(metaCatalog))
	if err != nil {
		return fmt.Errorf("failed to read the catalog: %w", err)
	}
	c := Catalog{Records: make(map[uint64]string)}
	for iter.First(); iter.Valid(); iter.Next() {
		id := iter.Key()[len(metaCatalog):]
		value := iter.Value()
		if len(id) != idBytes || len(value) <= catalogVersionBytes {
			invalid := fmt.Errorf("%w: catalog record %x", ErrDamaged, id)
			return errors.Join(invalid, iter.Close())
		}
		// Records are never removed, so the one that was set last has the catalog's version.
		c.Version = max(c.Version, binary.BigEndian.Uint64(value))
		c.Records[binary.BigEndian.Uint64(id)] = string(value[catalogVersionBytes:])
	}
	if err := iter.Close(); err != nil {
		return fmt.Errorf("failed to read the catalog: %w", err)
	}
	t.value = &c
	return nil
}
