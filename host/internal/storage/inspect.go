package storage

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

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// Inspection describes a stored state. host.Inspection documents the fields.
type Inspection struct {
	Kind, Database string
	Position       group.Position
	Members        []hoststate.Peer
	RestoredFrom   []uint64
	Version        uint64
	Sessions       int
	Keys, Bytes    int64
}

// Inspect reads and verifies the state in a member's data directory, which the caller has locked. e
// opens the database of an engine, and visit receives the keys of a Disk. Both may be nil.
func Inspect(dir string, e Engine, visit func(key, value []byte) error) (*Inspection, error) {
	in, states := new(Inspection), datadir.StatePath(vfs.Default, dir)
	if err := CheckPresent(vfs.Default, states); err != nil {
		return nil, err
	}
	isEngine, err := disk.Exists(vfs.Default, filepath.Join(states, engineFile))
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

// inspectOptions accept a state of any application version.
func inspectOptions(dir string) Options {
	return Options{
		FS: vfs.Default, Dir: dir, Host: hoststate.Options{MaxVersion: math.MaxUint64},
		Logger: slog.New(slog.DiscardHandler),
	}
}

func (in *Inspection) describe(kind string, state Machine) {
	in.Kind, in.Position, in.RestoredFrom = kind, state.Position(), state.Members().RestoredFrom
	in.Version, in.Sessions = state.Versions().Version, state.Host().Sessions()
	if _, peers := state.Peers(); len(peers) > 0 {
		in.Members = peers
	}
}

func (in *Inspection) readMemory(dir string) error {
	state := NewMemory(sizeOnly{&in.Bytes})
	if err := state.Open(inspectOptions(dir)); err != nil {
		return err
	}
	in.describe("InMemory", state)
	return state.Close()
}

// sizeOnly is an Application that only measures the snapshot of an unknown application.
type sizeOnly struct{ bytes *int64 }

func (sizeOnly) Apply(hoststate.CommandInfo, []byte) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

func (sizeOnly) BeginSnapshot(io.Writer) (func(io.Writer) error, error) {
	return nil, errors.ErrUnsupported
}

func (s sizeOnly) Restore(r io.Reader) (err error) {
	*s.bytes, err = io.Copy(io.Discard, r)
	return err
}

func (in *Inspection) readDisk(dir string, visit func(key, value []byte) error) (err error) {
	m := &Disk{stateDir: stateDir{vfs.Default, dir}, base: newBase(inspectOptions(dir))}
	name, _, err := m.readPointer(currentFile)
	if err != nil {
		return err
	}
	db, err := pebbledb.Open(m.join(name), &pebble.Options{
		FS: unlockedFS{m.fs}, ReadOnly: true, DisableWAL: true,
		Logger:        pebbleLogger{slog.New(slog.DiscardHandler)},
		EventListener: &pebble.EventListener{DataCorruption: onCorruption(m)},
	}, nil)
	if err != nil {
		return fmt.Errorf("open database in %s: %w", m.join(name), err)
	}
	// The recorded corruption names the file.
	defer func() { err = errors.Join(cmp.Or(m.failure(), err), db.Close()) }()
	if err := m.loadMetadata(db); err != nil {
		return fmt.Errorf("%s: %w", m.join(name), err)
	}
	in.describe("OnDisk", m)
	r := &Reader{from: db.Reader}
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
	m := &EngineState{stateDir: stateDir{vfs.Default, dir}, base: newBase(inspectOptions(dir))}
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

func (u unlockedFS) Unwrap() vfs.FS { return u.FS }

func (unlockedFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }
