package host

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/durable"
	"github.com/kvorum/kvorum/replica/group"
)

// Engine is an application's own transactional storage engine, such as SQLite or bbolt. Along with
// the application's data it stores the host's metadata: the applied index, the members and the
// client sessions. A restart therefore replays only the commands that the engine lacks.
//
// The methods are called one at a time, except for Restore. The callbacks of Member.Read and
// Member.ReadStale, and Querier.Query, run concurrently with all methods but Open and Close, and
// must see only committed transactions. An Engine can also implement Querier, Versioned and
// StateHasher, whose hash must include the current transaction. An error from Open, Commit or Sync
// stops the member.
type Engine interface {
	// Open opens the database in dir, or creates one if dir is empty, and returns its metadata.
	// After Close it can be called again, for example with a directory that Restore has filled.
	Open(dir string) (metadata map[string][]byte, err error)
	// Apply executes one command in the current transaction, which begins after Open or Commit.
	// The rules of StateMachine.Apply hold: a rejected command must leave the transaction as it
	// was, and a failure of the storage must be reported with ErrLocalFailure.
	Apply(info CommandInfo, command []byte) (result []byte, err error)
	// Commit sets the given metadata, deletes the keys whose value is nil, and commits the
	// transaction, which may have no commands. The keys and values are binary. Commit need not
	// sync, but a crash must leave the database as it was after some Commit.
	Commit(metadata map[string][]byte) error
	// Sync makes all committed transactions durable.
	Sync() error
	// Snapshot returns a stream of the database as of the last Commit, including the metadata. It
	// blocks commands, so it should only capture the state and leave the work to Read. The stream
	// can stay open for hours and must not block Commit. A read transaction of bbolt does, once the
	// database outgrows Options.InitialMmapSize.
	// The stream must flow steadily: a receiver gives up after 30 s without data.
	// Several streams can be open, concurrently with all methods. A stream may fail after Close;
	// its directory is not removed until it is closed.
	Snapshot() (io.ReadCloser, error)
	// Restore writes the database from a stream of Snapshot into the empty directory dir. It must
	// not affect the open database, whose methods run concurrently. The host verifies the stream's
	// checksum and syncs the files.
	Restore(dir string, snapshot io.Reader) error
	// Close discards the current transaction and closes the database.
	Close() error
}

// OnEngine returns a State that is stored in e. Snapshots and backups are streamed, so the state
// can be larger than memory. The member must use the real file system: Config.FS must be nil.
func OnEngine(e Engine) State { return &engineState{engine: e} }

// engineState is the State of an Engine.
type engineState struct {
	engine Engine
	inUse
	ancestry
}

// onEngine is an open engineState. Each batch of entries is one transaction. The metadata has the
// same keys as the database of an onDisk.
type onEngine struct {
	stateDir
	engine Engine
	host   *hostState
	applyWatchdog

	mu sync.Mutex // held for each call of the engine, except Restore
	// readMu is read-locked by readers, and write-locked after mu to close or open the engine.
	readMu   sync.RWMutex
	current  string          // name of the open database, or ""
	views    *sync.WaitGroup // of the open database
	pos      atomic.Pointer[group.Position]
	durable  atomic.Uint64
	staging  sync.Mutex     // held by Stage
	retiring sync.WaitGroup // replaced databases that still have views
}

func (s *engineState) maxVersion() uint64 {
	if v, ok := s.engine.(Versioned); ok {
		return v.MaxVersion()
	}
	return 0
}

func (s *engineState) claim() error {
	if s.engine == nil {
		return errors.New("OnEngine(nil): an Engine is required")
	}
	return s.take()
}

func (s *engineState) open(
	fs vfs.FS, dir string, first *memberTable, log *slog.Logger,
) (machine, error) {
	if vfs.Root(fs) != vfs.Default {
		return nil, errors.New("host: an Engine requires the real file system: set Config.FS to " +
			"nil and Config.DataDir to a directory, also after hosttest's Network.Config")
	}
	if err := cmp.Or(checkKind(fs, dir, "OnEngine"), durable.MakeDir(fs, dir)); err != nil {
		return nil, err
	}
	m := &onEngine{
		stateDir: stateDir{fs, dir}, engine: s.engine, host: newHostState(&memberTable{}),
		applyWatchdog: applyWatchdog{log: log},
	}
	m.host.maxVersion = s.maxVersion()
	m.host.hasher, _ = s.engine.(StateHasher)
	name, _, err := m.readPointer(engineFile)
	if errors.Is(err, os.ErrNotExist) {
		name, err = firstDB, m.create(first)
	}
	if err != nil {
		return nil, err
	}
	next, err := nextDB(name)
	if err == nil {
		err = m.load(name)
	}
	if err != nil {
		return nil, err
	}
	if err := m.removeOthers(name, next); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

// create creates a member's first database.
func (m *onEngine) create(first *memberTable) error {
	dir := m.join(firstDB)
	if err := cmp.Or(m.fs.RemoveAll(dir), durable.MakeDir(m.fs, dir)); err != nil {
		return err
	}
	if _, err := m.engine.Open(dir); err != nil {
		return fmt.Errorf("create the database in %s: %w", dir, err)
	}
	metadata := make(map[string][]byte)
	_ = firstRecords(first, func(key, value []byte) error {
		metadata[string(key)] = value
		return nil
	})
	err := m.engine.Commit(metadata)
	if err == nil {
		err = m.engine.Sync()
	}
	if err := errors.Join(err, m.engine.Close(), durable.SyncDir(m.fs, dir)); err != nil {
		return fmt.Errorf("create the database in %s: %w", dir, err)
	}
	return m.writePointer(engineFile, firstDB)
}

// load opens a database and makes it the current one.
func (m *onEngine) load(name string) error {
	metadata, err := m.engine.Open(m.join(name))
	if err != nil {
		return fmt.Errorf("open the database in %s: %w", m.join(name), err)
	}
	if err = m.loadMetadata(metadata); err == nil {
		err = m.engine.Sync() // a process that was killed may have left unsynced transactions
	}
	if err != nil {
		return errors.Join(fmt.Errorf("%s: %w", m.join(name), err), m.engine.Close())
	}
	m.current, m.views = name, new(sync.WaitGroup)
	m.durable.Store(uint64(m.Position().Index))
	return nil
}

func (m *onEngine) loadMetadata(metadata map[string][]byte) error {
	pos, err := group.DecodePosition(metadata[string(positionKey)])
	if err != nil {
		return fmt.Errorf("the metadata has no valid position (%w): check that the engine stores "+
			"it in Commit and in snapshots; if the database was lost, remove this member from the "+
			"group and add it again", err)
	}
	l := newHostState(&memberTable{})
	l.maxVersion = m.host.maxVersion
	for key, value := range metadata {
		if len(key) > 0 && key[0] == hostPrefix {
			if err := l.load([]byte(key[1:]), value); err != nil {
				return err
			}
		}
	}
	m.host.replace(l)
	m.pos.Store(&pos)
	return nil
}

func (m *onEngine) records() *hostState { return m.host }

func (m *onEngine) watchdog() *applyWatchdog { return &m.applyWatchdog }

func (m *onEngine) read(f func()) {
	m.readMu.RLock()
	defer m.readMu.RUnlock()
	f()
}

func (m *onEngine) query(q []byte) (answer []byte, err error) {
	querier, ok := m.engine.(Querier)
	if !ok {
		return nil, errNoQueries
	}
	m.read(func() {
		if err = m.host.checkServing(); err == nil {
			answer, err = querier.Query(q)
		}
	})
	return answer, err
}

// Position implements group.StateMachine.
func (m *onEngine) Position() group.Position { return *m.pos.Load() }

// CheckConfig implements group.StateMachine.
func (m *onEngine) CheckConfig(c *group.ConfigChange) error { return m.host.checkMembers(c) }

// Apply implements group.StateMachine.
func (m *onEngine) Apply(entries []group.Entry, pos group.Position) error {
	if err := m.commit(entries, pos); err != nil {
		return err
	}
	return m.host.endBatch(m.Flush)
}

func (m *onEngine) commit(entries []group.Entry, pos group.Position) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	var records changes
	m.host.changed = &records
	run := func(c []byte) reply {
		return m.host.runCommand(&m.applyWatchdog, c,
			func() ([]byte, error) { return m.engine.Apply(m.host.info(), c) }, new(uint64))
	}
	for i := range entries {
		e := &entries[i]
		if e.Config != nil {
			e.Commands = memberCommand(e.Config)
		}
		m.host.entry = entryInfo{index: e.Index, term: e.Term, position: &pos}
		for _, c := range e.Commands {
			if err := m.host.haltError(); err != nil {
				return err
			}
			r := m.host.apply(c, run)
			if r.at = e.Index; e.Local {
				e.Results = append(e.Results, new(r))
			}
		}
	}
	if err := m.host.haltError(); err != nil {
		return err
	}
	if m.host.features().Level > 0 {
		records.set(runningKey, m.host.running.append(nil))
	}
	metadata := map[string][]byte{string(positionKey): pos.Encode()}
	for _, r := range records {
		metadata[string(r.key)] = r.value
	}
	if err := m.engine.Commit(metadata); err != nil {
		return m.host.halt(fmt.Errorf("%w: commit the entries up to index %d: %w", ErrLocalFailure,
			pos.Index, err)).err
	}
	m.pos.Store(&pos)
	return nil
}

// DurableIndex implements group.StateMachine.
func (m *onEngine) DurableIndex() group.Index { return group.Index(m.durable.Load()) }

// checkUsableLocked fails if the engine is closed, or may have an abandoned transaction.
func (m *onEngine) checkUsableLocked() error {
	if err := m.host.haltError(); err != nil || m.current != "" {
		return err
	}
	return errors.New("the state machine is closed")
}

// Flush implements group.StateMachine.
func (m *onEngine) Flush() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.checkUsableLocked(); err != nil {
		return err
	}
	if err := m.engine.Sync(); err != nil { // a second attempt could succeed without the data
		return m.host.halt(fmt.Errorf("%w: sync the database: %w", ErrLocalFailure, err)).err
	}
	m.durable.Store(uint64(m.Position().Index))
	return nil
}

// Close implements group.StateMachine. It waits for readers and views.
func (m *onEngine) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.readMu.Lock()
	defer m.readMu.Unlock()
	m.host.closed.Store(true)
	m.retiring.Wait()
	if m.current == "" {
		return nil
	}
	m.current = ""
	m.views.Wait()
	return m.engine.Close()
}
