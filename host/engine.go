package host

import (
	"errors"
	"io"

	"github.com/kvorum/kvorum/host/internal/hoststate"
	"github.com/kvorum/kvorum/host/internal/storage"
)

// Engine is an application's own transactional storage engine, such as SQLite or bbolt. Along with
// the application's data it stores the host's metadata: the applied index, the members, the client
// sessions, timers and events. A restart therefore replays only the commands that the engine lacks.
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

func (s *engineState) open(o storage.Options) (storage.Machine, error) {
	o.Host.MaxVersion, o.Host.StateHash = s.maxVersion(), stateHashOf(s.engine)
	m, err := storage.OpenEngine(o, engineAdapter{s.engine})
	if err != nil {
		return nil, err
	}
	return m, nil
}

func (s *engineState) query(q []byte) ([]byte, error) {
	querier, ok := s.engine.(Querier)
	if !ok {
		return nil, errNoQueries
	}
	return querier.Query(q)
}

// engineAdapter adapts an Engine to storage.Engine.
type engineAdapter struct{ Engine }

func (e engineAdapter) Apply(info hoststate.CommandInfo, command []byte) ([]byte, error) {
	result, err := e.Engine.Apply(commandInfo(info), command)
	return result, storable(err)
}
