package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// readOnlyFS rejects all modifications.
type readOnlyFS struct{ vfs.FS }

var errReadOnly = fmt.Errorf("directory was opened read-only: %w", fs.ErrPermission)

// Unwrap implements vfs.FS.
func (r readOnlyFS) Unwrap() vfs.FS { return r.FS }

// Lock does nothing. The user of a readOnlyFS must exclude writers itself.
func (readOnlyFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

// Create and all other methods that would modify the file system return errReadOnly.

func (readOnlyFS) Create(string, vfs.DiskWriteCategory) (vfs.File, error) {
	return nil, errReadOnly
}
func (readOnlyFS) Link(string, string) error          { return errReadOnly }
func (readOnlyFS) Remove(string) error                { return errReadOnly }
func (readOnlyFS) RemoveAll(string) error             { return errReadOnly }
func (readOnlyFS) Rename(string, string) error        { return errReadOnly }
func (readOnlyFS) MkdirAll(string, fs.FileMode) error { return errReadOnly }
func (readOnlyFS) OpenReadWrite(
	string, vfs.DiskWriteCategory, ...vfs.OpenOption,
) (vfs.File, error) {
	return nil, errReadOnly
}
func (readOnlyFS) ReuseForWrite(string, string, vfs.DiskWriteCategory) (vfs.File, error) {
	return nil, errReadOnly
}

// ReadPosition returns the position of the database in opts.Dir, without loading its keys. The
// directory must not be open elsewhere.
func ReadPosition(opts Options) (group.Position, error) {
	db, err := opts.withDefaults().openReadOnly()
	if err != nil {
		return group.Position{}, err
	}
	pos, err := (&generation{db: db}).loadMetadata()
	return pos, errors.Join(err, db.Close())
}

// ReadMembers returns the members in a database that is not open, without changing any file.
func ReadMembers(opts Options) ([]Member, error) {
	db, err := opts.withDefaults().openReadOnly()
	if err != nil {
		return nil, err
	}
	g := &generation{db: db}
	if _, err := g.loadMetadata(); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	members := g.tables().members.list()
	return members, db.Close()
}

// ReadAuth returns the users and roles in the files of a database, and the index of the last entry
// that they reflect. It changes no file.
func ReadAuth(opts Options) (_ *auth.State, applied group.Index, err error) {
	db, err := opts.withDefaults().openReadOnly()
	if err != nil {
		return nil, 0, err
	}
	g := &generation{db: db}
	pos, err := g.loadMetadata()
	if err != nil {
		return nil, 0, errors.Join(err, db.Close())
	}
	return g.auth.current.Load(), pos.Index, db.Close()
}

// asReadOnly returns options with which no file can change, even by mistake.
func (o Options) asReadOnly() Options {
	o.FS = readOnlyFS{o.FS}
	o.readOnly = true
	return o
}

// openReadOnly opens the current database without changing any file.
func (o Options) openReadOnly() (pebbledb.DB, error) {
	o = o.asReadOnly()
	p, err := o.readPointer(currentFile)
	if err != nil {
		return pebbledb.DB{}, err
	}
	return o.openPebble(p.name, openExisting, newReadOnlyMonitor())
}
