package host

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/raft/statedir"
	"github.com/kvorum/kvorum/internal/util/durable"
	"github.com/kvorum/kvorum/replica/group"
)

// OnDisk returns a State that is stored on disk as key-value pairs. apply executes one command and
// must follow the rules of StateMachine.Apply. If it returns an error, its writes are discarded.
// The host takes care of durability, snapshots, the applied index and crash recovery.
func OnDisk(apply func(b *Batch, command []byte) (result []byte, err error)) *Disk {
	return &Disk{apply: apply, fatal: fatal}
}

// Disk is an on-disk key-value State, created by OnDisk.
type Disk struct {
	// Query handles hostclient's Query calls. It is optional, and must be set before the member is
	// opened.
	Query func(r *Reader, query []byte) ([]byte, error)
	// MaxVersion is the highest application version that the apply function implements; see
	// Versioned. It must be set before the member is opened.
	MaxVersion uint64

	apply  func(*Batch, []byte) ([]byte, error)
	fatal  func(error)  // returns only in tests
	memory memoryLimits // set by Open
	inUse
	ancestry
	// m is set once the state is open.
	m atomic.Pointer[onDisk]
}

// View calls read with a consistent snapshot of the state, which remains valid until read returns.
// Called inside Member.Read, the snapshot is linearizable. View returns the error from read, joined
// with any disk error.
func (d *Disk) View(read func(*Reader) error) error {
	untracedReads.Add(1)
	return d.view(read)
}

func (d *Disk) view(read func(*Reader) error) error {
	m := d.m.Load()
	if m == nil {
		return errors.New("the state machine is not open: its member has no group yet")
	}
	g, err := m.acquire()
	if err != nil {
		return cmp.Or(m.host.haltError(), err)
	}
	defer g.readers.Done()
	if err := m.host.checkServing(); err != nil {
		return err
	}
	snapshot := g.db.NewSnapshot()
	defer snapshot.Close()
	r := &Reader{from: snapshot}
	return errors.Join(read(r), r.err)
}

// Forget deletes the data that Recall or Retrace restored into d. Call it if the data was only
// inspected. It waits for running View calls, and fails while a member is using d.
func (d *Disk) Forget() error {
	if d.take() != nil {
		return errors.New("host: the state is in use by a member or by Recall")
	}
	defer d.free()
	if d.recalled != nil {
		d.m.Store(nil)
	}
	return d.discard()
}

// Database keys. The application's keys start with appPrefix.
var (
	positionKey = []byte("p") // position after the last complete batch of entries
	doneKey     = []byte("q") // number of commands applied after that position
)

const (
	hostPrefix = 'h' // prefix of the host's own records
	appPrefix  = 'u'
)

// Files in the state directory.
const (
	currentFile = statedir.CurrentFile
	engineFile  = "ENGINE" // like CURRENT, for an Engine
	stagedFile  = statedir.StagedFile
	dbPrefix    = statedir.DBPrefix
	firstDB     = dbPrefix + "1"
	memoryFile  = "state" // written by replica.InMemory for an in-memory state
)

// generation is one Pebble database. Each installed snapshot starts a new generation.
type generation struct {
	db      *pebble.DB
	name    string
	readers sync.WaitGroup
}

// onDisk is an open Disk.
//
// Each command is one Pebble write. Pebble's WAL is disabled because the Raft log serves that
// purpose. After a crash, the database therefore reflects some prefix of the commands, which can
// end in the middle of an entry or of a batch of entries. The position is written with the last
// command of a batch. The other commands record only how many have been applied since that
// position, and that many are skipped when the log is replayed.
type onDisk struct {
	stateDir
	disk *Disk
	host *hostState
	log  *slog.Logger
	applyWatchdog

	mu sync.Mutex // held by Apply and Install
	// swapMu is held, after mu, to change current or isClosed; either lock suffices to read them.
	// Readers and the log writer use it, so that they do not wait for an Apply that hangs.
	swapMu   sync.Mutex
	current  *generation
	isClosed bool
	pos      atomic.Pointer[group.Position]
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

func (d *Disk) maxVersion() uint64 { return d.MaxVersion }

func (d *Disk) claim() error {
	if d.apply == nil {
		return errors.New("OnDisk(nil): an apply function is required")
	}
	return d.take()
}

func (d *Disk) open(
	fs vfs.FS, dir string, first *memberTable, log *slog.Logger,
) (machine, error) {
	if err := checkKind(fs, dir, "OnDisk"); err != nil {
		return nil, err
	}
	m := &onDisk{
		stateDir: stateDir{fs, dir}, disk: d, log: log, applyWatchdog: applyWatchdog{log: log},
	}
	m.host = newHostState(&memberTable{})
	m.host.maxVersion = d.MaxVersion
	if err := durable.MakeDir(fs, dir); err != nil {
		return nil, fmt.Errorf("create the state directory: %w", err)
	}
	name, checked, err := m.readPointer(currentFile)
	if errors.Is(err, os.ErrNotExist) {
		name, checked, err = firstDB, true, m.create(first)
	}
	if err != nil {
		return nil, err
	}
	// Remove nothing until the named database is known to load.
	next, err := nextDB(name)
	if err == nil {
		err = m.load(name)
	}
	if err := m.host.haltError(); err != nil {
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
	d.m.Store(m)
	return m, nil
}

// create creates a member's first database.
func (m *onDisk) create(first *memberTable) error {
	if err := m.fs.RemoveAll(m.join(firstDB)); err != nil {
		return err
	}
	db, err := m.openDB(firstDB, false)
	if err != nil {
		return err
	}
	err = errors.Join(firstRecords(first, func(key, value []byte) error {
		return db.Set(key, value, pebble.NoSync)
	}), db.Flush(), db.Close())
	if err != nil {
		return err
	}
	return m.writePointer(currentFile, firstDB)
}

// firstRecords calls set with the position and the host's records of a new database. first is nil
// for a member that waits for a snapshot.
func firstRecords(first *memberTable, set func(key, value []byte) error) error {
	var pos group.Position
	if first != nil {
		pos = group.Position{Index: 1, Term: 1, ConfigIndex: 1}
		for _, p := range first.Peers {
			pos.Config.Voters = append(pos.Config.Voters, p.ID)
		}
	} else {
		first = &memberTable{}
	}
	if err := set(positionKey, pos.Encode()); err != nil {
		return err
	}
	return newHostState(first).each(func(key, value []byte) error {
		return set(hostKey(key), value)
	})
}

func hostKey(key []byte) []byte { return append([]byte{hostPrefix}, key...) }

// load opens a database and makes it the current one.
func (m *onDisk) load(name string) error {
	m.serving.Store(false)
	db, err := m.openDB(name, true)
	if err != nil {
		return err
	}
	err = m.loadMetadata(db)
	m.serving.Store(err == nil)
	if err := cmp.Or(m.failure(), err); err != nil {
		return errors.Join(fmt.Errorf("%s: %w", m.join(name), err), db.Close())
	}
	m.current = &generation{db: db, name: name}
	return nil
}

// loadMetadata reads the position and the host's records into memory.
func (m *onDisk) loadMetadata(db *pebble.DB) error {
	r := &Reader{from: db}
	pos, err := group.DecodePosition(r.get(positionKey))
	if err != nil {
		return errors.Join(err, r.err)
	}
	l := newHostState(&memberTable{})
	l.maxVersion = m.host.maxVersion
	for key, value := range r.scan([]byte{hostPrefix}, []byte{hostPrefix + 1}) {
		if err := l.load(key[1:], value); errors.Is(err, ErrVersion) {
			return m.host.halt(err).err
		} else if err != nil {
			return err
		}
	}
	var running []byte
	if m.done, running = decodeDone(r.get(doneKey), pos.Index); len(running) > 0 {
		r.err = errors.Join(r.err, l.loadRunning(running))
	}
	if r.err != nil {
		return r.err
	}
	m.host.replace(l)
	m.skip = m.done
	m.pos.Store(&pos)
	m.durable.Store(uint64(pos.Index))
	return nil
}

func (m *onDisk) records() *hostState { return m.host }

func (m *onDisk) watchdog() *applyWatchdog { return &m.applyWatchdog }

// read needs no lock, because each View has its own snapshot.
func (m *onDisk) read(f func()) { f() }

func (m *onDisk) query(q []byte) (answer []byte, err error) {
	if m.disk.Query == nil {
		return nil, errNoQueries
	}
	err = m.disk.view(func(r *Reader) (err error) {
		answer, err = m.disk.Query(r, q)
		return err
	})
	return bytes.Clone(answer), err
}

// acquire returns the current database, which stays open until readers.Done.
func (m *onDisk) acquire() (*generation, error) {
	m.swapMu.Lock()
	defer m.swapMu.Unlock()
	if m.isClosed {
		return nil, errors.New("the state machine is closed")
	}
	m.current.readers.Add(1)
	return m.current, nil
}
