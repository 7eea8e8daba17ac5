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
	g         *generation
	a         *applier
	compacted bool // the database was already compacted when it was opened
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
	d.close = func() error { return errors.Join(a.Abort(), batch.Close(), db.Close()) }
	return d, nil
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
	return g.tables().members.list(), db.Close()
}

// openReadOnly opens the current database without changing any file.
func (o Options) openReadOnly() (pebbledb.DB, error) {
	o.FS, o.readOnly = readOnlyFS{o.FS}, true
	p, err := o.readPointer(currentFile)
	if err != nil {
		return pebbledb.DB{}, err
	}
	return o.openPebble(p.name, true, &diskMonitor{flushed: func() {}})
}

// DryRun opens a dry run on the current state of an open store, which must not apply entries
// concurrently. It works on hard links to the database files, and builds its own key index.
func (s *Store) DryRun() (*DryRun, error) {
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
	if err = remove(); err == nil {
		err = pebbledb.Unwrap(g.db).Checkpoint(opts.join(g.name))
	}
	if err == nil {
		err = opts.writePointer(currentFile, pointer{name: g.name})
	}
	var d *DryRun
	if err == nil {
		d, err = OpenDryRun(opts)
	}
	if err != nil {
		return nil, errors.Join(err, remove())
	}
	closeDatabase := d.close
	d.close = func() error { return errors.Join(closeDatabase(), remove()) }
	return d, nil
}

// Apply applies the command of an entry, and reports whether it changed keys, leases, users
// or roles. A rejected command is not an error.
func (d *DryRun) Apply(index group.Index, data []byte) (changed bool, err error) {
	before := d.a.Hash()
	err = d.a.entry(&group.Entry{Index: index, Commands: [][]byte{data}})
	return d.a.Hash() != before, errors.Join(err, d.a.Err())
}

// Auth returns the users and roles. The result is valid until the next Apply.
func (d *DryRun) Auth() *auth.State { return d.a.auth.State() }

// AttachedKeys returns the keys attached to a lease.
func (d *DryRun) AttachedKeys(id int64) []string { return d.g.leases.Attached(lease.ID(id)) }

// Alarms returns the active alarms of the given type.
func (d *DryRun) Alarms(kind pb.AlarmType) []*pb.AlarmMember {
	return alarmsOf(d.a.alarms.load(), kind)
}

// Compacted reports whether the key space has ever been compacted.
func (d *DryRun) Compacted() bool { return d.compacted || d.a.compacted }

// Close discards all changes.
func (d *DryRun) Close() error { return d.close() }
