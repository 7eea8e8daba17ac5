package statedir

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// The names of the pointer files, and the prefix of the databases' names.
const (
	CurrentFile = "CURRENT"
	StagedFile  = "STAGED"
	DBPrefix    = "db-"
)

// maxPointerBytes limits how much of a pointer file is read.
const maxPointerBytes = 4096

// Dir is a state directory. The caller must serialize the methods that change it.
type Dir struct {
	FS   vfs.FS
	Path string
}

// Join returns the path of a pointer file or a database.
func (d Dir) Join(name string) string { return d.FS.PathJoin(d.Path, name) }

// ReadPointer returns the content of a pointer file.
func (d Dir) ReadPointer(name string) ([]byte, error) {
	f, err := d.FS.Open(d.Join(name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, maxPointerBytes))
	if err != nil {
		return nil, fmt.Errorf("failed to read %s: %w", d.Join(name), err)
	}
	return content, nil
}

// WritePointer replaces a pointer file, atomically and durably.
func (d Dir) WritePointer(name string, content []byte) error {
	return disk.Replace(d.FS, d.Join(name), bytes.NewReader(content))
}

// Stage discards any staged snapshot, calls create to write the named database, and then writes
// pointer to STAGED. create must leave the database durable. If it fails, its files are removed.
func (d Dir) Stage(name string, pointer []byte, create func() error) error {
	// STAGED goes first, so that it never names an incomplete database.
	staged, err := disk.Exists(d.FS, d.Join(StagedFile))
	if err == nil && staged {
		err = d.Unstage()
	}
	if err != nil {
		return err
	}
	if err := d.FS.RemoveAll(d.Join(name)); err != nil {
		return err
	}
	if err := create(); err != nil {
		return errors.Join(err, d.FS.RemoveAll(d.Join(name)))
	}
	return d.WritePointer(StagedFile, pointer)
}

// Unstage durably removes STAGED, which must exist.
func (d Dir) Unstage() error {
	if err := d.FS.Remove(d.Join(StagedFile)); err != nil {
		return err
	}
	return disk.SyncDir(d.FS, d.Path)
}

// RemoveObsolete removes the entries of the directory for which obsolete returns true.
func (d Dir) RemoveObsolete(obsolete func(name string) bool) error {
	names, err := d.FS.List(d.Path)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !obsolete(name) {
			continue
		}
		if err := d.FS.RemoveAll(d.Join(name)); err != nil {
			return fmt.Errorf("failed to remove an obsolete database: %w", err)
		}
	}
	return nil
}

// DurableIndex returns the index of the group.Position that is stored under key in the flushed part
// of db, or 0 if there is none.
func DurableIndex(db pebbledb.DB, key []byte) (group.Index, error) {
	it, err := db.NewDurableIter(pebbledb.Bounds{Lower: key, Upper: append(bytes.Clone(key), 0)})
	if err != nil {
		return 0, err
	}
	defer it.Close()
	if !it.First() {
		return 0, it.Error()
	}
	value, err := it.ValueAndErr()
	if err != nil {
		return 0, err
	}
	pos, err := group.DecodePosition(value)
	return pos.Index, err
}
