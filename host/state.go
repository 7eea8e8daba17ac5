package host

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/durable"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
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
	// is a gRPC status, its code (see Rejected). A rejected command must leave the state unchanged.
	// For a failure of this member alone, such as a full disk, see ErrLocalFailure.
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
	// open opens the state in dir. first is the initial member table when bootstrapping a group,
	// and nil otherwise.
	open(fs vfs.FS, dir string, first *memberTable, log *slog.Logger) (machine, error)
}

// machine is an open State.
type machine interface {
	group.StateMachine
	records() *hostState
	watchdog() *applyWatchdog
	// read calls f so that it sees a consistent state.
	read(f func())
	query(q []byte) ([]byte, error)
}

// InMemory returns a State that is kept in memory. A snapshot of it is written to a file whenever
// the Raft log grows long. The state must fit into memory twice.
func InMemory(s StateMachine) State { return &inMemory{app: s} }

// inMemory combines the application's state machine with the hostState, on top of replica.InMemory.
type inMemory struct {
	app StateMachine
	inUse
	ancestry
	applyWatchdog
	host   *hostState
	mu     sync.RWMutex  // write-locked by Apply and Install
	cursor commandCursor // tracks the command being applied
	// snapshotMu is write-locked while the application takes a snapshot. It is separate from mu
	// because replica.InMemory takes its own lock after mu in Apply, and before calling Snapshot.
	snapshotMu sync.RWMutex
	flushMu    sync.Mutex                     // held by Flush
	pos        atomic.Pointer[group.Position] // readable during Apply and Snapshot
	group.StateMachine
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

func (m *inMemory) open(
	fs vfs.FS, dir string, first *memberTable, log *slog.Logger,
) (machine, error) {
	if err := checkKind(fs, dir, "InMemory"); err != nil {
		return nil, err
	}
	var voters []MemberID
	if first == nil {
		first = &memberTable{}
	}
	for _, p := range first.Peers {
		voters = append(voters, p.ID)
	}
	m.host = newHostState(first)
	m.host.maxVersion = m.maxVersion()
	m.host.hasher, _ = m.app.(StateHasher)
	m.applyWatchdog.log = log
	var err error
	m.StateMachine, err = replica.InMemory(fs, dir, voters, (*combined)(m))
	if err != nil {
		return nil, err
	}
	m.pos.Store(new(m.StateMachine.Position()))
	return m, nil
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

// checkKind rejects a directory that holds another kind of state.
func checkKind(fs vfs.FS, dir, kind string) error {
	for file, stored := range map[string]string{
		memoryFile: "InMemory", currentFile: "OnDisk", engineFile: "OnEngine",
	} {
		if there, err := durable.Exists(fs, fs.PathJoin(dir, file)); err != nil {
			return err
		} else if there && stored != kind {
			return fmt.Errorf("%s was created with host.%s, but Config.State uses host.%s: "+
				"switch back to host.%[2]s, or bootstrap a new group in a different "+
				"--raft_data_dir", dir, stored, kind)
		}
	}
	return nil
}

// checkPresent requires a state of any kind in the directory of a member that has run before.
// Otherwise a new, empty state would overwrite whatever is left of the old one.
func checkPresent(fs vfs.FS, dir string) error {
	for _, name := range []string{currentFile, memoryFile, engineFile} {
		if there, err := durable.Exists(fs, fs.PathJoin(dir, name)); there || err != nil {
			return err
		}
	}
	return fmt.Errorf("the state machine's data in %s is missing (no file %s or %s): restore it "+
		"from a backup, or remove this member from the group and add it again", dir, currentFile,
		memoryFile)
}

func (m *inMemory) records() *hostState { return m.host }

func (m *inMemory) watchdog() *applyWatchdog { return &m.applyWatchdog }

func (m *inMemory) read(f func()) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	m.snapshotMu.RLock()
	defer m.snapshotMu.RUnlock()
	f()
}

func (m *inMemory) Position() group.Position { return *m.pos.Load() }

func (m *inMemory) Flush() error {
	m.flushMu.Lock()
	defer m.flushMu.Unlock()
	return m.StateMachine.Flush()
}

func (m *inMemory) query(q []byte) (answer []byte, err error) {
	asked, ok := m.app.(Querier)
	if !ok {
		return nil, errNoQueries
	}
	m.read(func() {
		answer, err = asked.Query(q)
		answer = bytes.Clone(answer) // the next Apply may change what Query returned
	})
	return answer, err
}

// Apply implements group.StateMachine. A configuration change reaches the member table as a command
// of the same entry.
func (m *inMemory) Apply(entries []group.Entry, pos group.Position) error {
	if err := m.applyLocked(entries, &pos); err != nil {
		return err
	}
	return m.host.endBatch(m.Flush)
}

func (m *inMemory) applyLocked(entries []group.Entry, pos *group.Position) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.host.entry.position = pos
	for i := range entries {
		if c := entries[i].Config; c != nil {
			entries[i].Commands = memberCommand(c)
		}
	}
	m.cursor = commandCursor{entries: entries}
	defer func() { m.cursor = commandCursor{} }()
	if err := cmp.Or(m.StateMachine.Apply(entries, *pos), m.host.haltError()); err != nil {
		return err
	}
	m.pos.Store(pos)
	return nil
}

// commandCursor tracks the entry of each command as replica.InMemory applies them one at a time.
type commandCursor struct {
	entries []group.Entry
	begun   int     // commands of entries[0] consumed so far
	replies []reply // for the commands of entries[0], if it is local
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
func (p *commandCursor) result(r reply) any {
	e := &p.entries[0]
	if !e.Local {
		return nil
	}
	if p.begun == 1 {
		p.replies = make([]reply, len(e.Commands))
	}
	p.replies[p.begun-1] = r
	return &p.replies[p.begun-1]
}

func (m *inMemory) CheckConfig(c *group.ConfigChange) error { return m.host.checkMembers(c) }

func (m *inMemory) Install(pos group.Position) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.StateMachine.Install(pos); err != nil {
		return err
	}
	m.pos.Store(new(m.StateMachine.Position()))
	m.host.notifier.notifyRestored(pos.Index)
	return nil
}

// combined is the view of inMemory that replica.InMemory calls.
//
// Its snapshot consists of the host's records (each a length-prefixed key and value), a zero byte,
// and the application's snapshot.
type combined inMemory

func (m *combined) Apply(command []byte) any {
	e := m.cursor.next()
	if err := m.host.haltError(); err != nil {
		return m.cursor.result(reply{err: err})
	}
	at := e.Index
	m.host.entry.index, m.host.entry.term = at, e.Term
	r := m.host.apply(command, func(c []byte) reply {
		if s, ok := m.app.(Indexed); ok {
			s.SetIndex(at)
		}
		if s, ok := m.app.(Informed); ok {
			s.SetCommandInfo(m.host.info())
		}
		return m.host.runCommand(&m.applyWatchdog, c,
			func() ([]byte, error) { return m.app.Apply(c) }, new(uint64))
	})
	r.at = at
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
	if err := cmp.Or(m.host.haltError(), m.writeRecords(w)); err != nil {
		return nil, err
	}
	m.snapshotMu.Lock()
	defer m.snapshotMu.Unlock()
	if s, ok := m.app.(SnapshotCapturer); ok {
		if rest = s.CaptureSnapshot(); rest == nil {
			return nil, errors.New("CaptureSnapshot returned nil: it must return a function")
		}
		return rest, nil
	}
	return nil, m.app.Snapshot(w)
}

func (m *combined) writeRecords(w io.Writer) error {
	b := bufio.NewWriter(w)
	err := m.host.each(func(key, value []byte) error {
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

// maxRecordBytes limits the size of a record when reading. The largest records are command results.
const maxRecordBytes = replica.MaxCommandBytes

// maxPreallocBytes is the largest length prefix for which memory is allocated before the data is
// read.
const maxPreallocBytes = 64 << 10

func (m *combined) Restore(r io.Reader) error {
	b := bufio.NewReader(r)
	next := newHostState(&memberTable{})
	next.maxVersion = m.host.maxVersion
	for {
		key, err := readBytes(b)
		if err != nil {
			return fmt.Errorf("read member and session records: %w", err)
		}
		if len(key) == 0 {
			break
		}
		value, err := readBytes(b)
		if err == nil {
			err = next.load(key, value)
		}
		if errors.Is(err, ErrVersion) {
			return m.host.halt(err).err
		}
		if err != nil {
			return fmt.Errorf("read member and session records: %w", err)
		}
	}
	m.host.replace(next)
	return m.app.Restore(b)
}

// byteReader is the input of readBytes.
type byteReader interface {
	io.Reader
	io.ByteReader
}

// readBytes reads a length-prefixed byte string.
func readBytes(b byteReader) ([]byte, error) {
	n, err := binary.ReadUvarint(b)
	if err != nil {
		return nil, err
	}
	if n > maxRecordBytes {
		return nil, fmt.Errorf("record of %d bytes exceeds the limit of %d", n, maxRecordBytes)
	}
	if n <= maxPreallocBytes {
		text := make([]byte, n)
		_, err = io.ReadFull(b, text)
		return text, err
	}
	var text bytes.Buffer // grow with the actual data, in case the length is corrupt
	if _, err = io.CopyN(&text, b, int64(n)); errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return text.Bytes(), err
}

var errNoQueries = errors.New("this application does not support queries: its state machine has " +
	"no Query method")
