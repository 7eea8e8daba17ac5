package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/group"
)

// Engine is an application's database. host.Engine states the concurrency and the durability that
// each method must provide.
type Engine interface {
	Open(dir string) (metadata map[string][]byte, err error)
	Apply(info hoststate.CommandInfo, command []byte) (result []byte, err error)
	Commit(metadata map[string][]byte) error
	Sync() error
	Snapshot() (io.ReadCloser, error)
	Restore(dir string, snapshot io.Reader) error
	Close() error
}

// EngineState is a Machine on an Engine. Each batch of entries is one transaction. The metadata has
// the same keys as the database of a Disk.
type EngineState struct {
	stateDir
	base
	engine Engine
	log    *slog.Logger

	mu sync.Mutex // held for each call of the engine, except Restore
	// readMu is read-locked by readers, and write-locked after mu to close or open the engine.
	readMu   stateLock
	current  string          // name of the open database, or ""
	views    *sync.WaitGroup // of the open database
	durable  atomic.Uint64
	staging  sync.Mutex     // held by Stage
	retiring sync.WaitGroup // replaced databases that still have views
}

// OpenEngine opens or creates a state in e. It requires the real file system.
func OpenEngine(o Options, e Engine) (*EngineState, error) {
	if vfs.Root(o.FS) != vfs.Default {
		return nil, errors.New("host: an Engine requires the real file system: set Config.FS to " +
			"nil and Config.DataDir to a directory, also after hosttest's Network.Config")
	}
	err := cmp.Or(checkKind(o.FS, o.Dir, "OnEngine"), disk.MakeDir(o.FS, o.Dir))
	if err != nil {
		return nil, err
	}
	m := &EngineState{stateDir: stateDir{o.FS, o.Dir}, base: newBase(o), engine: e, log: o.Logger}
	name, _, err := m.readPointer(engineFile)
	if errors.Is(err, os.ErrNotExist) {
		name, err = firstDB, m.create(o.First)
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
func (m *EngineState) create(first hoststate.Initial) error {
	dir := m.join(firstDB)
	if err := cmp.Or(m.fs.RemoveAll(dir), disk.MakeDir(m.fs, dir)); err != nil {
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
	if err := errors.Join(err, m.engine.Close(), disk.SyncDir(m.fs, dir)); err != nil {
		return fmt.Errorf("create the database in %s: %w", dir, err)
	}
	return m.writePointer(engineFile, firstDB)
}

// load opens a database and makes it the current one.
func (m *EngineState) load(name string) error {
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

func (m *EngineState) loadMetadata(metadata map[string][]byte) error {
	pos, err := group.DecodePosition(metadata[string(positionKey)])
	if err != nil {
		return fmt.Errorf("the metadata has no valid position (%w): check that the engine stores "+
			"it in Commit and in snapshots; if the database was lost, remove this member from the "+
			"group and add it again", err)
	}
	err = m.host.Load(func(add func(key, value []byte) error) error {
		for key, value := range metadata {
			if len(key) > 0 && key[0] == hostPrefix {
				if err := add([]byte(key[1:]), value); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	m.pos.Store(&pos)
	return nil
}

// Read implements Machine.
func (m *EngineState) Read(ctx context.Context, f func()) error {
	if err := m.readMu.readLock(ctx); err != nil {
		return err
	}
	defer m.readMu.readUnlock()
	f()
	return nil
}

// Apply implements group.StateMachine.
func (m *EngineState) Apply(entries []group.Entry, pos group.Position) error {
	if err := m.commit(entries, pos); err != nil {
		return err
	}
	return m.host.EndBatch(m.Flush)
}

func (m *EngineState) commit(entries []group.Entry, pos group.Position) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	var records changes
	m.host.SetRecorder(&records)
	run := func(c []byte) (session.Reply, uint64) {
		info := m.host.Info()
		return m.watchdog.run(info.Index, func() ([]byte, error) {
			return m.engine.Apply(info, c)
		}), 0
	}
	for i := range entries {
		e := &entries[i]
		if e.Config != nil {
			e.Commands = hoststate.MemberCommand(e.Config)
		}
		m.host.SetEntry(e, &pos)
		for _, c := range e.Commands {
			if err := m.host.HaltError(); err != nil {
				return err
			}
			r := m.host.Apply(c, run)
			if r.Index = e.Index; e.Local {
				e.Results = append(e.Results, new(r))
			}
		}
	}
	if err := m.host.HaltError(); err != nil {
		return err
	}
	if running := m.host.AppendRunning(nil); running != nil {
		records.Set(hoststate.RunningKey, running)
	}
	metadata := map[string][]byte{string(positionKey): pos.Encode()}
	for _, r := range records {
		metadata[string(r.key)] = r.value
	}
	if err := m.engine.Commit(metadata); err != nil {
		return m.host.Halt(fmt.Errorf("%w: commit the entries up to index %d: %w",
			hoststate.ErrLocalFailure, pos.Index, err))
	}
	m.pos.Store(&pos)
	return nil
}

// DurableIndex implements group.StateMachine.
func (m *EngineState) DurableIndex() group.Index { return group.Index(m.durable.Load()) }

// checkUsableLocked fails if the engine is closed, or may have an abandoned transaction.
func (m *EngineState) checkUsableLocked() error {
	if err := m.host.HaltError(); err != nil || m.current != "" {
		return err
	}
	return errors.New("the state machine is closed")
}

// Flush implements group.StateMachine.
func (m *EngineState) Flush() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.checkUsableLocked(); err != nil {
		return err
	}
	if err := m.engine.Sync(); err != nil { // a second attempt could succeed without the data
		return m.host.Halt(fmt.Errorf("%w: sync the database: %w", hoststate.ErrLocalFailure, err))
	}
	m.durable.Store(uint64(m.Position().Index))
	return nil
}

// Close implements group.StateMachine. It waits for readers and views.
func (m *EngineState) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.readMu.lock()
	defer m.readMu.unlock()
	m.host.MarkClosed()
	m.retiring.Wait()
	if m.current == "" {
		return nil
	}
	m.current = ""
	m.views.Wait()
	return m.engine.Close()
}

// Database returns the directory of the open database.
func (m *EngineState) Database() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.join(m.current)
}
