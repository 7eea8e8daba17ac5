package store

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// Exists reports whether dir contains a database.
func Exists(fs vfs.FS, dir string) (bool, error) {
	return disk.Exists(fs, fs.PathJoin(dir, currentFile))
}

// Create writes the initial database of a new cluster, which is identical on all members: no keys,
// the given members, and position pos. It replaces the remains of an interrupted Create, and fails
// without changing anything if a complete database exists.
func Create(opts Options, pos group.Position, members []Member) error {
	opts = opts.withDefaults()
	if err := opts.makeDir(); err != nil {
		return err
	}
	name := dbName(1)
	db, err := opts.createPebble(name)
	if err != nil {
		return err
	}
	writeErr := flushInitial(db, pos, members)
	closeErr := db.Close()
	if err := errors.Join(writeErr, closeErr); err != nil {
		return fmt.Errorf("failed to create the database: %w", err)
	}
	// The database must be durable before CURRENT points to it.
	if err := opts.syncDir(); err != nil {
		return fmt.Errorf("failed to create the database: %w", err)
	}
	return opts.writePointer(currentFile, pointer{name: name})
}

// flushInitial writes the records of a database without keys to db, and flushes them.
func flushInitial(db pebbledb.DB, pos group.Position, members []Member) error {
	b := db.NewBatch()
	defer b.Close()
	if err := writeInitial(b, pos, members); err != nil {
		return err
	}
	if err := b.Commit(); err != nil {
		return err
	}
	return db.Flush() // Pebble has no write-ahead log, and does not flush when it is closed
}

// writeInitial adds the records of a database without keys to a batch.
func writeInitial(b pebbledb.Batch, pos group.Position, members []Member) error {
	const level = 0
	if err := writeRequired(b, level, pos, members); err != nil {
		return err
	}
	return mvcc.Create(b)
}

// writeRequired adds the format, the position and the members, which every database must have.
func writeRequired(b pebbledb.Batch, level uint64, pos group.Position, members []Member) error {
	if err := b.Set([]byte(metaFormat), formatRecord(level)); err != nil {
		return err
	}
	if err := b.Set([]byte(metaPosition), pos.Encode()); err != nil {
		return err
	}
	return writeMembers(b, members)
}

// makeDir prepares the directory for a new database.
func (o Options) makeDir() error {
	exists, err := Exists(o.FS, o.Dir)
	switch {
	case err != nil:
		return fmt.Errorf("failed to create the database: %w", err)
	case exists:
		return fmt.Errorf("failed to create the database: %s already contains one", o.Dir)
	}
	if err := disk.MakeDir(o.FS, o.Dir); err != nil {
		return fmt.Errorf("failed to create the database: %w", err)
	}
	return o.removeObsolete("") // the remains of an interrupted creation
}
