package store

import (
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// DryRun applies commands in memory and never writes them to disk. Migration from etcd uses it to
// evaluate the entries in etcd's WAL that follow the commit index.
type DryRun struct {
	g         *generation // only its database, its metadata and its key index are set
	a         *applier    // writes all entries to one batch, which is never committed
	compacted bool        // the database was already compacted when it was opened
	close     func() error
}

// OpenDryRun opens the database in opts.Dir read-only. The directory must not be open elsewhere.
func OpenDryRun(opts Options) (*DryRun, error) {
	opts = opts.withDefaults()
	opts.readOnly = true
	db, err := opts.openReadOnly()
	if err != nil {
		return nil, err
	}
	g := &generation{db: db}
	if _, err := g.load(opts, nil); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	d := &DryRun{g: g, compacted: g.state.CompactRevision() > 0}
	batch := db.NewBatch()
	a := newApplier(g, g.state.Begin(batch), batch, nil)
	a.reader = command.NewReader()
	d.a = a
	d.close = func() error {
		abortErr := a.Abort()
		batchErr := batch.Close()
		closeErr := db.Close()
		return errors.Join(abortErr, batchErr, closeErr)
	}
	return d, nil
}

// DryRun opens a dry run on the current state of an open store, which must not apply entries
// concurrently. It works on hard links to the database files, and builds its own key index.
func (s *Store) DryRun() (*DryRun, error) {
	// Pebble has no write-ahead log, so its checkpoint has only the flushed data.
	if err := s.Flush(); err != nil {
		return nil, err
	}
	g, err := s.acquireOpen()
	if err != nil {
		return nil, err
	}
	defer s.release(g)
	opts := Options{FS: s.opts.FS, Dir: s.opts.join("dry-run"), Logger: s.opts.Logger}
	remove := func() error { return s.opts.FS.RemoveAll(opts.Dir) }
	d, err := openLinkedCopy(g, opts)
	if err != nil {
		return nil, errors.Join(err, remove())
	}
	closeDatabase := d.close
	d.close = func() error {
		closeErr := closeDatabase()
		removeErr := remove()
		return errors.Join(closeErr, removeErr)
	}
	return d, nil
}

// openLinkedCopy links the files of g into opts.Dir, and opens a dry run on them.
func openLinkedCopy(g *generation, opts Options) (*DryRun, error) {
	if err := opts.FS.RemoveAll(opts.Dir); err != nil { // a crash may have left an earlier one
		return nil, err
	}
	if err := pebbledb.Unwrap(g.db).Checkpoint(opts.join(g.name)); err != nil {
		return nil, err
	}
	if err := opts.writePointer(currentFile, pointer{name: g.name}); err != nil {
		return nil, err
	}
	return OpenDryRun(opts)
}

// Apply applies the command of an entry, and reports whether it changed the rolling hash, as each
// change of keys, leases, users or roles does. A rejected command is not an error.
func (d *DryRun) Apply(index group.Index, data []byte) (changed bool, err error) {
	before := d.a.Hash()
	err = d.a.entry(&group.Entry{Index: index, Commands: [][]byte{data}})
	return d.a.Hash() != before, errors.Join(err, d.a.Err())
}

// Auth returns the users and roles. The result is valid until the next Apply.
func (d *DryRun) Auth() *auth.State { return d.a.auth.State() }

// AttachedKeys returns the keys attached to a lease.
func (d *DryRun) AttachedKeys(id int64) []string { return d.g.leases.Attached(lease.ID(id)) }

// Alarms returns the active alarms of the given type, or of all types for NONE.
func (d *DryRun) Alarms(kind pb.AlarmType) []*pb.AlarmMember {
	return alarmsOf(d.a.alarms.load(), kind)
}

// Compacted reports whether the key space has ever been compacted.
func (d *DryRun) Compacted() bool { return d.compacted || d.a.compacted }

// Close discards all changes.
func (d *DryRun) Close() error { return d.close() }
