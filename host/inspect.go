package host

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host/internal/divergence"
	"github.com/kvorum/kvorum/host/internal/storage"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
)

// Inspection describes the state that a stopped member has flushed to disk. Its Raft log may hold
// later commands.
type Inspection struct {
	// Kind is "InMemory", "OnDisk" or "OnEngine".
	Kind string
	// Index and Term identify the last applied entry.
	Index Index
	Term  uint64
	// Members is the member's view of the group.
	Members []Peer
	// RestoredFrom lists the IDs of the groups that this one replaced, the most recent last.
	RestoredFrom []uint64
	// Version is the group's application version; see Versioned.
	Version uint64
	// Sessions is the number of client sessions.
	Sessions int
	// Keys and Bytes measure the application's data. Only an on-disk state has keys. For an Engine,
	// Bytes is the size of its files.
	Keys, Bytes int64
	// Database is the directory of an Engine's current database.
	Database string
	// Diverged is set if the member stopped with ErrDiverged.
	Diverged bool
}

// Inspect reads and verifies the whole state of a stopped member without changing it, as
// "kvorum inspect" does. dir is the member's directory, DataDir/ID. If visit is not nil, it is
// called with each key and value of an on-disk state, in ascending order.
//
// Only an Engine can read its own files, so for that kind of state, Inspect sets just Kind, Bytes,
// Database and Diverged. InspectEngine sets the other fields too.
func Inspect(dir string, visit func(key, value []byte) error) (*Inspection, error) {
	return inspect(dir, nil, visit)
}

// InspectEngine is Inspect for a member whose state is stored in e. It opens the database, which
// the engine may then recover as it does at a restart, reads the metadata, and closes it.
func InspectEngine(dir string, e Engine) (*Inspection, error) {
	if e == nil {
		return nil, errors.New("host: InspectEngine requires an Engine")
	}
	return inspect(dir, e, nil)
}

func inspect(dir string, e Engine, visit func(key, value []byte) error) (*Inspection, error) {
	if _, err := datadir.ReadIdentity(vfs.Default, dir); err != nil {
		return nil, err
	}
	lock, err := datadir.LockToRead(dir)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: stop the member first", dir, err)
	}
	defer lock.Close()
	var engine storage.Engine
	if e != nil {
		engine = engineAdapter{e}
	}
	s, err := storage.Inspect(dir, engine, visit)
	if err != nil {
		return nil, err
	}
	diverged, err := disk.Exists(vfs.Default, divergence.MarkerPath(vfs.Default, dir))
	if err != nil {
		return nil, err
	}
	return &Inspection{
		Kind: s.Kind, Index: s.Position.Index, Term: uint64(s.Position.Term),
		Members: publicPeers(s.Members), RestoredFrom: s.RestoredFrom, Version: s.Version,
		Sessions: s.Sessions, Keys: s.Keys, Bytes: s.Bytes, Database: s.Database,
		Diverged: diverged,
	}, nil
}
