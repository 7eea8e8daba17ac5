package host

import (
	"bytes"
	"errors"
	"io"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/storage"
)

// InMemory returns a State that is kept in memory. A snapshot of it is written to a file whenever
// the Raft log grows long. The state must fit into memory twice.
func InMemory(s StateMachine) State {
	return &inMemory{app: s, memory: storage.NewMemory(application{s})}
}

// inMemory is the State of a StateMachine.
type inMemory struct {
	app    StateMachine
	memory *storage.Memory
	inUse
	ancestry
}

func (m *inMemory) maxVersion() uint64 {
	if v, ok := m.app.(Versioned); ok {
		return v.MaxVersion()
	}
	return 0
}

func (m *inMemory) claim() error {
	if m.app == nil {
		return errors.New("InMemory(nil): a StateMachine is required")
	}
	return m.take()
}

func (m *inMemory) open(o storage.Options) (storage.Machine, error) {
	o.Host.MaxVersion, o.Host.StateHash = m.maxVersion(), stateHashOf(m.app)
	if err := m.memory.Open(o); err != nil {
		return nil, err
	}
	return m.memory, nil
}

func (m *inMemory) query(q []byte) ([]byte, error) {
	asked, ok := m.app.(Querier)
	if !ok {
		return nil, errNoQueries
	}
	answer, err := asked.Query(q)
	return bytes.Clone(answer), err // the next Apply may change what Query returned
}

// application adapts a StateMachine and its optional interfaces to storage.Application.
type application struct{ StateMachine }

func (a application) Apply(info hoststate.CommandInfo, command []byte) ([]byte, error) {
	if s, ok := a.StateMachine.(Indexed); ok {
		s.SetIndex(info.Index)
	}
	if s, ok := a.StateMachine.(Informed); ok {
		s.SetCommandInfo(commandInfo(info))
	}
	result, err := a.StateMachine.Apply(command)
	return result, storable(err)
}

func (a application) BeginSnapshot(w io.Writer) (rest func(io.Writer) error, err error) {
	s, ok := a.StateMachine.(SnapshotCapturer)
	if !ok {
		return nil, a.Snapshot(w)
	}
	if rest = s.CaptureSnapshot(); rest == nil {
		return nil, errors.New("CaptureSnapshot returned nil: it must return a function")
	}
	return rest, nil
}
