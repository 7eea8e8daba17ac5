package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/group"
)

// DiskOptions are the additional options of a Disk.
type DiskOptions struct {
	// Apply executes one command. If it returns an error, its writes are discarded.
	Apply func(b *Batch, command []byte) (result []byte, err error)
	// CacheBytes and MemTableBytes are the sizes of Pebble's block cache and memtable, or 0 for the
	// defaults.
	CacheBytes, MemTableBytes int64
	// Fatal is called for a corrupt file. The default terminates the process.
	Fatal func(error)
}

// generation is one Pebble database. Each installed snapshot starts a new generation.
type generation struct {
	db      *database
	name    string
	readers sync.WaitGroup
}

// Disk is a Machine that stores key-value pairs in Pebble.
//
// Each command is one Pebble write. Pebble's WAL is disabled because the Raft log serves that
// purpose. After a crash, the database therefore reflects some prefix of the commands, which can
// end in the middle of an entry or of a batch of entries. The position is written with the last
// command of a batch. The other commands record only how many have been applied since that
// position, and that many are skipped when the log is replayed.
type Disk struct {
	stateDir
	base
	opts        DiskOptions
	log         *slog.Logger
	awaitReplay func() error // may be nil

	mu sync.Mutex // held by Apply and Install
	// swapMu is held, after mu, to change current or isClosed; either lock suffices to read them.
	// Readers and the log writer use it, so that they do not wait for an Apply that hangs.
	swapMu   sync.Mutex
	current  *generation
	isClosed bool
	done     uint64 // commands applied after pos
	skip     uint64 // how many of those remain to be skipped during replay
	durable  atomic.Uint64
	flushed  atomic.Bool           // durable may be out of date
	staging  sync.Mutex            // held by Stage
	broken   atomic.Pointer[error] // first background error or corruption
	serving  atomic.Bool           // false while a database is being loaded
	retiring sync.WaitGroup        // replaced databases that still have readers
	// durableMu makes callers of DurableIndex wait for the one that updates durable.
	durableMu sync.Mutex
}

// OpenDisk opens or creates an on-disk state.
func OpenDisk(o Options, d DiskOptions) (*Disk, error) {
	if err := checkKind(o.FS, o.Dir, "OnDisk"); err != nil {
		return nil, err
	}
	if d.Fatal == nil {
		d.Fatal = fatal
	}
	m := &Disk{
		stateDir: stateDir{o.FS, o.Dir}, base: newBase(o), opts: d, log: o.Logger,
		awaitReplay: o.AwaitReplay,
	}
	if err := disk.MakeDir(o.FS, o.Dir); err != nil {
		return nil, fmt.Errorf("create the state directory: %w", err)
	}
	name, checked, err := m.readPointer(currentFile)
	if errors.Is(err, os.ErrNotExist) {
		name, checked, err = firstDB, true, m.create(o.First)
	}
	if err != nil {
		return nil, err
	}
	// Remove nothing until the named database is known to load.
	next, err := nextDB(name)
	if err == nil {
		err = m.load(name)
	}
	if err := m.host.HaltError(); err != nil {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("load the database named in %s: %w: restore the files from a "+
			"backup, or remove this member from the group and add it again", m.join(currentFile),
			err)
	}
	if !checked {
		err = m.writePointer(currentFile, name)
	}
	if err == nil {
		err = m.removeOthers(name, next)
	}
	if err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

// create creates a member's first database.
func (m *Disk) create(first hoststate.Initial) error {
	if err := m.fs.RemoveAll(m.join(firstDB)); err != nil {
		return err
	}
	db, err := m.openDB(firstDB, false)
	if err != nil {
		return err
	}
	err = errors.Join(firstRecords(first, func(key, value []byte) error {
		return db.Set(key, value)
	}), db.Flush(), db.Close())
	if err != nil {
		return err
	}
	return m.writePointer(currentFile, firstDB)
}

// load opens a database and makes it the current one.
func (m *Disk) load(name string) error {
	m.serving.Store(false)
	db, err := m.openDB(name, true)
	if err != nil {
		return err
	}
	err = m.loadMetadata(db.DB)
	m.serving.Store(err == nil)
	if err := cmp.Or(m.failure(), err); err != nil {
		return errors.Join(fmt.Errorf("%s: %w", m.join(name), err), db.Close())
	}
	m.current = &generation{db: db, name: name}
	return nil
}

// loadMetadata reads the position and the host's records into memory.
func (m *Disk) loadMetadata(db pebbledb.DB) error {
	r := &Reader{from: db.Reader}
	pos, err := group.DecodePosition(r.get(positionKey))
	if err != nil {
		return errors.Join(err, r.err)
	}
	err = m.host.Load(func(add func(key, value []byte) error) error {
		for key, value := range r.scan([]byte{hostPrefix}, []byte{hostPrefix + 1}) {
			if err := add(key[1:], value); err != nil {
				return err
			}
		}
		var running []byte
		if m.done, running = decodeDone(r.get(doneKey), pos.Index); len(running) > 0 {
			return errors.Join(r.err, add(hoststate.RunningKey, running))
		}
		return r.err
	})
	if errors.Is(err, hoststate.ErrVersion) {
		return m.host.Halt(err)
	}
	if err != nil {
		return err
	}
	m.skip = m.done
	m.pos.Store(&pos)
	m.durable.Store(uint64(pos.Index))
	return nil
}

// Read implements Machine. It needs no lock, because each ReadKeys has its own snapshot.
func (m *Disk) Read(_ context.Context, f func()) error {
	f()
	return nil
}

// acquire returns the current database, which stays open until readers.Done.
func (m *Disk) acquire() (*generation, error) {
	m.swapMu.Lock()
	defer m.swapMu.Unlock()
	if m.isClosed {
		return nil, errors.New("the state machine is closed")
	}
	m.current.readers.Add(1)
	return m.current, nil
}

// ReadKeys calls read with a snapshot of the application's keys. It returns the error from read,
// joined with any disk error.
func (m *Disk) ReadKeys(read func(*Reader) error) error {
	if m.awaitReplay != nil {
		if err := m.awaitReplay(); err != nil {
			return err
		}
	}
	g, err := m.acquire()
	if err != nil {
		return cmp.Or(m.host.HaltError(), err)
	}
	defer g.readers.Done()
	if err := m.host.CheckServing(); err != nil {
		return err
	}
	snapshot := g.db.NewSnapshot()
	defer snapshot.Close()
	r := &Reader{from: snapshot.Reader}
	return errors.Join(read(r), r.err)
}
