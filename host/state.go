package host

import (
	"errors"
	"io"
	"log/slog"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/host/internal/recovery"
	"github.com/kvorum/kvorum/host/internal/storage"
)

// StateMachine is an application's in-memory state. Its methods are never called concurrently with
// each other or with the callbacks of Member.Read and Member.ReadStale, so it needs no lock.
// Those callbacks and Querier.Query can run concurrently with each other.
type StateMachine interface {
	// Apply executes one command and returns the result for its proposer. It must be deterministic:
	// it must not depend on the clock, random numbers, map iteration order or local configuration.
	// It must handle every possible command without panicking or exiting.
	//
	// The result must be identical on all members, byte for byte; see ErrDiverged. For the time,
	// see Informed. To change the behavior of Apply in a new release, see Versioned.
	//
	// Returning an error rejects the command. The proposer receives the message and, if the error
	// is a gRPC status, its code and details (see Rejected). A rejected command must leave the
	// state unchanged. For a failure of this member alone, such as a full disk, see
	// ErrLocalFailure.
	//
	// Apply must not modify command, and must copy any part that it retains. It must not block. In
	// particular, calling Propose, Read or ReadStale would deadlock. The result is copied, so Apply
	// may reuse its buffer.
	Apply(command []byte) (result []byte, err error)
	// Snapshot writes the whole state. Commands and reads wait for it; see SnapshotCapturer.
	Snapshot(w io.Writer) error
	// Restore replaces the whole state with one written by Snapshot.
	Restore(r io.Reader) error
}

// Indexed is an optional interface for a StateMachine that needs the Raft index of each command.
type Indexed interface {
	// SetIndex is called before each Apply with the index of the command's entry. The index is the
	// same on all members and never decreases. Concurrent commands can share an entry. They then
	// have the same index, and the same order on all members.
	SetIndex(index Index)
}

// SnapshotCapturer is an optional interface for a StateMachine whose Snapshot would block commands
// for too long. If it is implemented, Snapshot is not called.
type SnapshotCapturer interface {
	// CaptureSnapshot returns a function that writes the state as it is now, in the format of
	// Snapshot. CaptureSnapshot blocks commands and reads, so it should only make a shallow or
	// copy-on-write copy. write is called once, concurrently with all other methods and with the
	// write functions of other captures.
	CaptureSnapshot() (write func(w io.Writer) error)
}

// Querier is an optional interface for a StateMachine that handles hostclient's Query calls. Query
// must not modify the state and may be called concurrently.
type Querier interface {
	Query(query []byte) (answer []byte, err error)
}

var errNoQueries = errors.New("this application does not support queries: its state machine has " +
	"no Query method")

// State is the replicated state of a group, created by InMemory, OnDisk or OnEngine.
//
// Each member needs its own State, even if several run in one process. A State can be reused after
// its member is closed.
type State interface {
	// claim must be called before open, and fails if the state is in use. free releases the claim.
	claim() error
	free()
	origin() *ancestry
	maxVersion() uint64
	open(storage.Options) (storage.Machine, error)
	// query runs a query on the open state, which the caller keeps from changing.
	query(q []byte) ([]byte, error)
}

// kindOf returns the name of the function that created s.
func kindOf(s State) string {
	switch s.(type) {
	case *Disk:
		return "OnDisk"
	case *engineState:
		return "OnEngine"
	}
	return "InMemory"
}

// offlineOptions returns the options of a state that no member runs.
func offlineOptions(fs vfs.FS, dir string) storage.Options {
	return storage.Options{FS: fs, Dir: dir, Logger: slog.New(slog.DiscardHandler)}
}

// inUse records whether a State has been claimed.
type inUse struct{ is atomic.Bool }

func (t *inUse) take() error {
	if !t.is.CompareAndSwap(false, true) {
		return errors.New("this Config.State is in use by another member in this process: call " +
			"InMemory or OnDisk once for each member")
	}
	return nil
}

func (t *inUse) free() { t.is.Store(false) }

// ancestry holds the result of Recall until a member opens the State.
type ancestry struct {
	recalled *recovery.Source
	cleanUp  func() error // deletes the temporary files of recalled
}

func (a *ancestry) origin() *ancestry { return a }

// discard closes the recalled state, if there is one.
func (a *ancestry) discard() error {
	old := *a
	if *a = (ancestry{}); old.recalled == nil {
		return nil
	}
	return errors.Join(old.recalled.State.Close(), old.cleanUp())
}
