package host

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/durable"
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
	in, states := new(Inspection), datadir.StatePath(vfs.Default, dir)
	if err := checkPresent(vfs.Default, states); err != nil {
		return nil, err
	}
	if in.Diverged, err = durable.Exists(vfs.Default,
		filepath.Join(dir, divergedFile)); err != nil {
		return nil, err
	}
	isEngine, err := durable.Exists(vfs.Default, filepath.Join(states, engineFile))
	if err != nil {
		return nil, err
	}
	switch _, err = os.Stat(filepath.Join(states, memoryFile)); {
	case isEngine:
		err = in.readEngine(states, e)
	case e != nil:
		err = fmt.Errorf("%s was not created with host.OnEngine: use host.Inspect", dir)
	case err == nil:
		err = in.readMemory(states)
	case errors.Is(err, os.ErrNotExist):
		err = in.readDisk(states, visit)
	}
	if err != nil {
		return nil, err
	}
	return in, nil
}

func (in *Inspection) describe(kind string, state machine) {
	pos, l := state.Position(), state.records()
	in.Kind, in.Index, in.Term = kind, pos.Index, uint64(pos.Term)
	in.Version, in.Sessions = l.features().Version, len(l.sessions.byID)
	in.RestoredFrom = l.members().RestoredFrom
	for _, p := range l.members().Peers {
		p.Learner = !pos.Config.IsVoter(p.ID)
		in.Members = append(in.Members, p)
	}
}

func (in *Inspection) readMemory(dir string) error {
	state, err := InMemory(sizeOnly{&in.Bytes}).open(vfs.Default, dir, nil,
		slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	in.describe("InMemory", state)
	return state.Close()
}

// sizeOnly is a StateMachine that only measures the snapshot of an unknown application.
type sizeOnly struct{ bytes *int64 }

func (sizeOnly) MaxVersion() uint64           { return math.MaxUint64 }
func (sizeOnly) Apply([]byte) ([]byte, error) { return nil, errors.ErrUnsupported }
func (sizeOnly) Snapshot(io.Writer) error     { return errors.ErrUnsupported }

func (s sizeOnly) Restore(r io.Reader) (err error) {
	*s.bytes, err = io.Copy(io.Discard, r)
	return err
}

func (in *Inspection) readDisk(dir string, visit func(key, value []byte) error) (err error) {
	m := &onDisk{stateDir: stateDir{vfs.Default, dir}, host: newHostState(&memberTable{})}
	m.host.maxVersion = math.MaxUint64
	name, _, err := m.readPointer(currentFile)
	if err != nil {
		return err
	}
	db, err := pebble.Open(m.join(name), &pebble.Options{
		FS: unlockedFS{m.fs}, ReadOnly: true, DisableWAL: true,
		Logger:        pebbleLogger{slog.New(slog.DiscardHandler)},
		EventListener: &pebble.EventListener{DataCorruption: m.onCorruption},
	})
	if err != nil {
		return fmt.Errorf("open database in %s: %w", m.join(name), err)
	}
	// The recorded corruption names the file.
	defer func() { err = errors.Join(cmp.Or(m.failure(), err), db.Close()) }()
	if err := m.loadMetadata(db); err != nil {
		return fmt.Errorf("%s: %w", m.join(name), err)
	}
	in.describe("OnDisk", m)
	r := &Reader{from: db}
	for key, value := range r.Scan(nil, nil) {
		in.Keys++
		in.Bytes += int64(len(key) + len(value))
		if visit != nil {
			if err := visit(key, value); err != nil {
				return err
			}
		}
	}
	return r.err
}

// readEngine measures the files of an Engine, and reads their metadata unless e is nil.
func (in *Inspection) readEngine(dir string, e Engine) error {
	m := &onEngine{stateDir: stateDir{vfs.Default, dir}, host: newHostState(&memberTable{})}
	m.host.maxVersion = math.MaxUint64
	name, _, err := m.readPointer(engineFile)
	if err != nil {
		return err
	}
	in.Kind, in.Database = "OnEngine", m.join(name)
	err = filepath.Walk(in.Database, func(_ string, info os.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			in.Bytes += info.Size()
		}
		return err
	})
	switch {
	case err != nil:
		return err
	case in.Bytes == 0: // Open would create a database
		return fmt.Errorf("the database in %s is missing", in.Database)
	case e == nil:
		return nil
	}
	metadata, err := e.Open(in.Database)
	if err != nil {
		return fmt.Errorf("open the database in %s: %w", in.Database, err)
	}
	if err := errors.Join(m.loadMetadata(metadata), e.Close()); err != nil {
		return fmt.Errorf("%s: %w", in.Database, err)
	}
	in.describe(in.Kind, m)
	return nil
}

// unlockedFS keeps Pebble from writing its lock file. Inspect holds the directory's lock instead.
type unlockedFS struct{ vfs.FS }

func (unlockedFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }
