package store

import (
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// Inspection is a read-only view of an offline database. It changes nothing in the directory, and
// does not even remove the remains of an interrupted Install.
type Inspection struct {
	// Database is the path of the active database.
	Database string
	// Staged is the index of a received snapshot that is waiting to be installed, or 0 if there is
	// none.
	Staged   group.Index
	Position group.Position
	Members  []Member
	Alarms   []*pb.AlarmMember
	// Witness is MemberTable.Witness, and Rehearsal is MemberTable.IsRehearsal.
	Witness   *WitnessSetting
	Rehearsal bool
	Catalog   Catalog
	// Version is the cluster version, or the zero value if it has not been decided.
	Version Version
	// Auth is true if authentication is enabled. Users, Roles and Leases are counts.
	Auth         bool
	Users, Roles int
	Leases       int

	// Revision is the latest revision. Compacted is the compaction revision, below which nothing
	// can be read, or is not positive without a compaction; see Store.CompactRevision.
	Revision, Compacted int64
	Keys                int
	// LogicalBytes is the size that counts toward the quota. DiskBytes is the size of the files.
	LogicalBytes int64
	DiskBytes    uint64
	// Hash is the rolling hash of all changes. It must be equal on all members at the same index.
	Hash uint64

	db      pebbledb.DB
	monitor *diskMonitor
}

// Inspect opens the database in opts.Dir, scrubs it and validates every record. Like Open, it
// reports corruption with the file name. The directory must not be open elsewhere. The caller must
// close the Inspection.
func Inspect(opts Options) (*Inspection, error) {
	opts = opts.withDefaults().asReadOnly()
	opts.verify = true
	p, err := opts.readPointer(currentFile)
	if err != nil {
		return nil, err
	}
	in := &Inspection{Database: opts.join(p.name), monitor: newReadOnlyMonitor()}
	staged, err := opts.readStaged()
	if err != nil {
		return nil, err
	}
	in.Staged = staged.index
	in.db, err = opts.openPebble(p.name, openExisting, in.monitor)
	if err != nil {
		return nil, err
	}
	if err := in.load(opts, p.name); err != nil {
		loadErr := fmt.Errorf("failed to load the database in %s: %w", in.Database, err)
		return nil, errors.Join(loadErr, in.db.Close())
	}
	return in, nil
}

func (in *Inspection) load(opts Options, name string) error {
	files, err := tablesOf(opts, in.db, name)
	if err != nil {
		return err
	}
	if err := verifyTables(&disk.UncachedReader{FS: opts.FS}, files); err != nil {
		return err
	}
	g := &generation{db: in.db}
	pos, err := g.load(opts, nil)
	corruption := in.monitor.failure.Load()
	switch {
	case corruption != nil:
		return *corruption // this error names the corrupt file
	case isDamage(err):
		return asDamage(err)
	case err != nil:
		return err
	}
	in.Position = pos

	t := g.tables()
	in.setMembers(t.members.load())
	in.Version = t.version.load()
	in.Alarms = alarmsOf(t.alarms.load(), pb.AlarmType_NONE)
	in.Catalog = t.catalog.load()

	accounts := g.auth.current.Load().Table()
	in.Auth = accounts.Enabled
	in.Users = len(accounts.Users)
	in.Roles = len(accounts.Roles)

	in.Revision = g.state.Revision()
	in.Compacted = g.state.CompactRevision()
	in.Keys = g.state.Keys()
	in.LogicalBytes = g.state.LogicalBytes()
	in.Hash = g.state.Hash()
	in.DiskBytes = pebbledb.Unwrap(in.db).Metrics().DiskSpaceUsage()
	in.Leases = g.leases.Len()
	return nil
}

func (in *Inspection) setMembers(t MemberTable) {
	in.Members = t.Rows
	in.Witness = t.Witness
	in.Rehearsal = t.IsRehearsal()
}

// InspectCorrupt is like Inspect for a corrupt database. It reads only the metadata or, if that is
// corrupt, its copy, and sets Position, Members, Witness, Rehearsal, Catalog and Revision. If the
// copy is unreadable too, they describe an empty database at index 0. The result needs no Close.
func InspectCorrupt(opts Options) (*Inspection, error) {
	opts = opts.withDefaults()
	opts.salvaging = true
	in := new(Inspection)
	// The database itself is preferred, because the copy may lag behind it.
	databaseErr := in.loadFromDatabase(opts)
	if databaseErr == nil {
		return in, nil
	}
	if !isDamage(databaseErr) {
		return nil, databaseErr // the database may be intact, and newer than its copy
	}
	if err := in.loadFromCopy(opts); err != nil {
		return nil, err
	}
	return in, nil
}

// InspectCopy is like InspectCorrupt, but reads only the copy of the metadata, which includes
// changes that have not been flushed. The database may be open.
func InspectCopy(opts Options) (*Inspection, error) {
	in := new(Inspection)
	if err := in.loadFromCopy(opts.withDefaults()); err != nil {
		return nil, err
	}
	return in, nil
}

func (in *Inspection) loadFromDatabase(opts Options) error {
	db, err := opts.openReadOnly()
	if err != nil {
		return err
	}
	loadErr := in.loadMetadata(db)
	return errors.Join(loadErr, db.Close())
}

func (in *Inspection) loadFromCopy(opts Options) error {
	name, err := opts.currentName()
	if err != nil {
		return err
	}
	memory, err := opts.loadMetadataCopy(name)
	if err != nil {
		return err
	}
	db, err := memory.openPebble(name, openExisting, memory.newDiskMonitor())
	if err != nil {
		return err
	}
	loadErr := in.loadMetadata(db)
	return errors.Join(loadErr, db.Close())
}

// loadMetadata sets the fields that InspectCorrupt documents.
func (in *Inspection) loadMetadata(db pebbledb.DB) (err error) {
	g := &generation{db: db}
	in.Position, err = g.loadMetadata()
	if err != nil {
		return err
	}
	in.setMembers(g.tables().members.load())
	in.Catalog = g.tables().catalog.load()
	in.Revision, err = mvcc.Newest(db.Reader)
	return err
}

// Changes calls visit for every stored revision; see mvcc.Changes.
func (in *Inspection) Changes(visit func(mvcc.Change) error) error {
	return in.preferCorruption(mvcc.Changes(in.db.Reader, visit))
}

// EachLease calls visit for every lease, in ascending order of unsigned ID.
func (in *Inspection) EachLease(visit func(lease.Lease) error) error {
	return in.preferCorruption(lease.Each(in.db.Reader, visit))
}

// preferCorruption replaces a non-nil err with the recorded corruption error, if any, because that
// error names the file.
func (in *Inspection) preferCorruption(err error) error {
	corruption := in.monitor.failure.Load()
	if err != nil && corruption != nil {
		return *corruption
	}
	return err
}

// Close closes the database. Inlined, it would expose Pebble's types; see package pebbledb.
//
//go:noinline
func (in *Inspection) Close() error { return in.db.Close() }
