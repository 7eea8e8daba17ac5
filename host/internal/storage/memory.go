package storage

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/session"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
)

// Application is an in-memory state machine, under the rules of host.StateMachine.
type Application interface {
	Apply(info hoststate.CommandInfo, command []byte) (result []byte, err error)
	// BeginSnapshot either writes the state to w, or returns a function that writes it later,
	// concurrently with the other methods.
	BeginSnapshot(w io.Writer) (rest func(io.Writer) error, err error)
	Restore(r io.Reader) error
}

// Memory is a Machine that combines an Application with the host's state, on top of
// replica.InMemory.
type Memory struct {
	base
	app    Application
	mu     stateLock     // write-locked by Apply and Install
	cursor commandCursor // tracks the command being applied
	// snapshotMu is write-locked while the application takes a snapshot. It is separate from mu
	// because replica.InMemory takes its own lock after mu in Apply, and before calling Snapshot.
	snapshotMu stateLock
	flushMu    sync.Mutex      // held by Flush
	batchEnd   *group.Position // position after the entries being applied
	group.StateMachine
}

// NewMemory returns a state that must be opened before any other use.
func NewMemory(app Application) *Memory { return &Memory{app: app} }

// Open restores the application from its snapshot file, or creates that file. It can be called
// again after Close.
func (m *Memory) Open(o Options) error {
	if err := checkKind(o.FS, o.Dir, "InMemory"); err != nil {
		return err
	}
	m.host, m.watchdog.log = hoststate.New(o.First, o.Host), o.Logger
	var err error
	m.StateMachine, err = replica.InMemory(o.FS, o.Dir, voters(o.First), (*combined)(m))
	if err != nil {
		return err
	}
	m.pos.Store(new(m.StateMachine.Position()))
	return nil
}

// Position implements group.StateMachine. It does not wait for Apply or for a snapshot.
func (m *Memory) Position() group.Position { return m.base.Position() }

// CheckConfig implements group.StateMachine.
func (m *Memory) CheckConfig(c *group.ConfigChange) error { return m.base.CheckConfig(c) }

// Read implements Machine.
func (m *Memory) Read(ctx context.Context, f func()) error {
	if err := m.mu.readLock(ctx); err != nil {
		return err
	}
	defer m.mu.readUnlock()
	if err := m.snapshotMu.readLock(ctx); err != nil {
		return err
	}
	defer m.snapshotMu.readUnlock()
	f()
	return nil
}

// Flush implements group.StateMachine.
func (m *Memory) Flush() error {
	m.flushMu.Lock()
	defer m.flushMu.Unlock()
	return m.StateMachine.Flush()
}

// Apply implements group.StateMachine. A configuration change reaches the member table as a command
// of the same entry.
func (m *Memory) Apply(entries []group.Entry, pos group.Position) error {
	if err := m.applyLocked(entries, &pos); err != nil {
		return err
	}
	return m.host.EndBatch(m.Flush)
}

func (m *Memory) applyLocked(entries []group.Entry, pos *group.Position) error {
	m.watchdog.lockAgainstReads(&m.mu)
	defer m.mu.unlock()
	m.batchEnd = pos
	for i := range entries {
		if c := entries[i].Config; c != nil {
			entries[i].Commands = hoststate.MemberCommand(c)
		}
	}
	m.cursor = commandCursor{entries: entries}
	defer func() { m.cursor = commandCursor{} }()
	if err := cmp.Or(m.StateMachine.Apply(entries, *pos), m.host.HaltError()); err != nil {
		return err
	}
	m.pos.Store(pos)
	m.host.ExposeEvents() // under the lock, so that LastEvent matches the state in every read
	return nil
}

// commandCursor tracks the entry of each command as replica.InMemory applies them one at a time.
type commandCursor struct {
	entries []group.Entry
	begun   int             // commands of entries[0] consumed so far
	replies []session.Reply // for the commands of entries[0], if it is local
}

// next returns the entry of the next command.
func (p *commandCursor) next() *group.Entry {
	for p.begun == len(p.entries[0].Commands) {
		p.entries, p.begun = p.entries[1:], 0
	}
	p.begun++
	return &p.entries[0]
}

// result returns r as the result of the current command, or nil if no caller waits for it. The
// replies of an entry share one allocation.
func (p *commandCursor) result(r session.Reply) any {
	e := &p.entries[0]
	if !e.Local {
		return nil
	}
	if p.begun == 1 {
		p.replies = make([]session.Reply, len(e.Commands))
	}
	p.replies[p.begun-1] = r
	return &p.replies[p.begun-1]
}

// Install implements group.StateMachine.
func (m *Memory) Install(pos group.Position) error {
	m.watchdog.lockAgainstReads(&m.mu)
	defer m.mu.unlock()
	if err := m.StateMachine.Install(pos); err != nil {
		return err
	}
	m.pos.Store(new(m.StateMachine.Position()))
	m.host.EndInstall(pos.Index)
	return nil
}

// combined is the view of Memory that replica.InMemory calls.
//
// Its snapshot consists of the host's records (each a length-prefixed key and value), a zero byte,
// and the application's snapshot.
type combined Memory

func (m *combined) Apply(command []byte) any {
	e := m.cursor.next()
	if err := m.host.HaltError(); err != nil {
		return m.cursor.result(session.Reply{Err: err})
	}
	m.host.SetEntry(e, m.batchEnd)
	r := m.host.Apply(command, func(c []byte) (session.Reply, uint64) {
		return m.watchdog.run(e.Index, func() ([]byte, error) {
			return m.app.Apply(m.host.Info(), c)
		}), 0
	})
	r.Index = e.Index
	return m.cursor.result(r)
}

func (m *combined) Snapshot(w io.Writer) error {
	rest, err := m.BeginSnapshot(w)
	if rest == nil {
		return err
	}
	return rest(w)
}

// BeginSnapshot implements replica.ConcurrentSnapshotter.
func (m *combined) BeginSnapshot(w io.Writer) (rest func(io.Writer) error, err error) {
	if err := cmp.Or(m.host.HaltError(), m.writeRecords(w)); err != nil {
		return nil, err
	}
	m.watchdog.lockAgainstReads(&m.snapshotMu)
	defer m.snapshotMu.unlock()
	return m.app.BeginSnapshot(w)
}

func (m *combined) writeRecords(w io.Writer) error {
	b := bufio.NewWriter(w)
	err := m.host.Each(func(key, value []byte) error {
		for _, text := range [][]byte{key, value} {
			if _, err := b.Write(binary.AppendUvarint(nil, uint64(len(text)))); err != nil {
				return err
			}
			if _, err := b.Write(text); err != nil {
				return err
			}
		}
		return nil
	})
	return errors.Join(err, b.WriteByte(0), b.Flush())
}

func (m *combined) Restore(r io.Reader) error {
	b := bufio.NewReader(r)
	err := m.host.Load(func(add func(key, value []byte) error) error {
		for {
			key, err := readBytes(b)
			if err != nil || len(key) == 0 {
				return err
			}
			value, err := readBytes(b)
			if err != nil {
				return err
			}
			if err := add(key, value); err != nil {
				return err
			}
		}
	})
	if errors.Is(err, hoststate.ErrVersion) {
		return m.host.Halt(err)
	}
	if err != nil {
		return fmt.Errorf("read member and session records: %w", err)
	}
	return m.app.Restore(b)
}
