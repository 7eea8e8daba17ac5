package replica

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/group"
)

// MemoryState is an in-memory state machine, for use with InMemory. Its methods are called by one
// goroutine at a time.
type MemoryState interface {
	// Apply executes one command and returns its result, which Propose returns on the proposing
	// member.
	//
	// Apply must be deterministic and must handle every command, reporting failures in the result.
	// It must not depend on clocks, randomness, map iteration order or local configuration. It must
	// not modify command, and must copy any part that it retains.
	//
	// A []byte result is copied. Any other result is read after later commands have been applied,
	// so it must not refer to memory that they modify.
	Apply(command []byte) any
	// Snapshot writes the entire state to w.
	Snapshot(w io.Writer) error
	// Restore replaces the entire state with one written by Snapshot.
	Restore(r io.Reader) error
}

// ConcurrentSnapshotter is an optional interface for a MemoryState that can write its snapshots
// without blocking Apply. If it is implemented, Snapshot is not called.
type ConcurrentSnapshotter interface {
	// BeginSnapshot captures the state while Apply is blocked, and may write the first part of the
	// snapshot to w. Unless rest is nil, it is then called once to write the remainder,
	// concurrently
	// with all other methods.
	BeginSnapshot(w io.Writer) (rest func(w io.Writer) error, err error)
}

// inMemory adapts a MemoryState to group.StateMachine. It writes a snapshot file whenever it is
// flushed, typically because the log has grown. After a crash, it loads the file and the rest of
// the log is replayed.
//
// The file and the snapshot stream between members have this format, with big-endian integers:
//
//	"kvormem1" | length of position, 4 bytes | position | length of state, 8 bytes |
//	state | CRC-32C of all preceding bytes, 4 bytes
//
// The file is replaced atomically by renaming.
type inMemory struct {
	fs    vfs.FS
	dir   string
	state MemoryState

	mu      sync.Mutex // guards state and pos
	pos     group.Position
	durable atomic.Uint64
}

const (
	memoryMagic  = "kvormem1"
	memoryFile   = "state"
	memoryStaged = "state.staged"
	// maxPositionBytes limits the size of the encoded position in a file or stream.
	maxPositionBytes = 1 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// InMemory adapts state for use as Config.StateMachine. It stores snapshots in dir, which it
// creates if necessary. voters is the group's initial configuration. It is used only at the first
// start and must be identical on all initial members. A member that joins an existing group passes
// no voters and receives a snapshot from the leader.
func InMemory(
	fs vfs.FS, dir string, voters []MemberID, state MemoryState,
) (DurableStateMachine, error) {
	dir = disk.ResolveIn(fs, dir)
	if err := disk.MakeDir(fs, dir); err != nil {
		return nil, fmt.Errorf("failed to create state directory: %w", err)
	}
	// A crash can leave an incomplete copy of the state, whose space the Raft log may need.
	for _, name := range []string{memoryFile, memoryStaged} {
		_ = fs.Remove(fs.PathJoin(dir, name+disk.NewSuffix)) // or the next write replaces it
	}
	m := &inMemory{fs: fs, dir: dir, state: state}
	if len(voters) > 0 {
		m.pos = group.Position{
			Index: 1, Term: 1, ConfigIndex: 1, Config: group.Configuration{Voters: voters},
		}
	}
	switch err := m.load(memoryFile); {
	case err == nil:
	case errors.Is(err, errNoFile):
		if err := m.Flush(); err != nil {
			return nil, err
		}
	default:
		return nil, err
	}
	m.durable.Store(uint64(m.pos.Index))
	return m, nil
}

var errNoFile = errors.New("no such file")

func (m *inMemory) load(name string) error {
	pos, state, err := m.readFile(name)
	if err != nil {
		return err
	}
	if err := m.state.Restore(bytes.NewReader(state)); err != nil {
		return fmt.Errorf("failed to restore state from %s: %w", path.Join(m.dir, name), err)
	}
	m.pos = pos
	return nil
}

func (m *inMemory) readFile(name string) (group.Position, []byte, error) {
	full := m.fs.PathJoin(m.dir, name)
	if there, err := disk.Exists(m.fs, full); !there {
		return group.Position{}, nil, fmt.Errorf("%s: %w", full, cmp.Or(err, errNoFile))
	}
	f, err := m.fs.Open(full)
	if err != nil {
		return group.Position{}, nil, err
	}
	defer f.Close()
	pos, state, err := decodeMemory(bufio.NewReader(f))
	if err != nil {
		err = fmt.Errorf("%w: state file %s: %w", ErrBroken, full, err)
	}
	return pos, state, err
}

func (m *inMemory) Position() group.Position {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.pos
}

func (m *inMemory) Apply(entries []group.Entry, pos group.Position) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range entries {
		e := &entries[i]
		if e.Local {
			e.Results = slices.Grow(e.Results, len(e.Commands))
		}
		for _, c := range e.Commands {
			result := m.state.Apply(c)
			if e.Local {
				if b, ok := result.([]byte); ok {
					result = bytes.Clone(b)
				}
				e.Results = append(e.Results, result)
			}
		}
	}
	m.pos = pos
	return nil
}

// CheckConfig accepts every change.
func (m *inMemory) CheckConfig(*group.ConfigChange) error { return nil }

func (m *inMemory) DurableIndex() group.Index { return group.Index(m.durable.Load()) }

func (m *inMemory) Flush() error {
	v, err := m.View()
	if err != nil {
		return err
	}
	if err := disk.Replace(m.fs, m.fs.PathJoin(m.dir, memoryFile), v); err != nil {
		return err
	}
	m.durable.Store(max(m.durable.Load(), uint64(v.Position().Index)))
	return nil
}

// View serializes the entire state into memory, so there must be enough memory for a second copy.
func (m *inMemory) View() (group.View, error) {
	var b bytes.Buffer
	pos, rest, err := m.beginSnapshot(&b)
	if err == nil && rest != nil {
		err = rest(&b)
	}
	if err != nil {
		return nil, fmt.Errorf("snapshot state machine: %w", err)
	}
	return &memoryView{pos: pos, state: b.Bytes()}, nil
}

func (m *inMemory) beginSnapshot(w io.Writer) (group.Position, func(io.Writer) error, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s, ok := m.state.(ConcurrentSnapshotter); ok {
		rest, err := s.BeginSnapshot(w)
		return m.pos, rest, err
	}
	return m.pos, nil, m.state.Snapshot(w)
}

func (m *inMemory) Stage(pos group.Position, r io.Reader) error {
	got, state, err := decodeMemory(r)
	if err != nil {
		return fmt.Errorf("failed to decode received snapshot: %w", err)
	}
	if got.Index != pos.Index || got.Term != pos.Term {
		return fmt.Errorf("received snapshot is at index %d term %d, expected index %d term %d",
			got.Index,
			got.Term, pos.Index, pos.Term)
	}
	if err := disk.CheckSpace(m.fs, m.dir, int64(len(state)), 0); err != nil {
		return fmt.Errorf("failed to receive a snapshot: %w: free up disk space", err)
	}
	return disk.Replace(m.fs, m.fs.PathJoin(m.dir, memoryStaged),
		&memoryView{pos: got, state: state})
}

func (m *inMemory) Install(pos group.Position) error {
	got, _, err := m.readFile(memoryStaged)
	if err != nil && !errors.Is(err, errNoFile) {
		return fmt.Errorf("%w (index %d, term %d): %w", group.ErrNotStaged, pos.Index, pos.Term,
			err)
	}
	if err != nil || got.Index != pos.Index || got.Term != pos.Term {
		return fmt.Errorf("%w (index %d, term %d)", group.ErrNotStaged, pos.Index, pos.Term)
	}
	if err := disk.Rename(m.fs, m.fs.PathJoin(m.dir, memoryStaged),
		m.fs.PathJoin(m.dir, memoryFile)); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.load(memoryFile); err != nil {
		return err
	}
	m.durable.Store(uint64(m.pos.Index))
	return nil
}

func (m *inMemory) Close() error { return nil }

// memoryView is a serialized copy of the state.
type memoryView struct {
	pos   group.Position
	state []byte
}

func (v *memoryView) Position() group.Position { return v.pos }
func (v *memoryView) Close() error             { return nil }

func (v *memoryView) WriteTo(w io.Writer) (int64, error) {
	pos := v.pos.Encode()
	head := append([]byte(memoryMagic), 0, 0, 0, 0)
	binary.BigEndian.PutUint32(head[len(memoryMagic):], uint32(len(pos)))
	head = append(head, pos...)
	head = binary.BigEndian.AppendUint64(head, uint64(len(v.state)))
	sum := crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, v.state)
	var written int64
	for _, part := range [][]byte{head, v.state, binary.BigEndian.AppendUint32(nil, sum)} {
		n, err := w.Write(part)
		written += int64(n)
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

func decodeMemory(r io.Reader) (group.Position, []byte, error) {
	var none group.Position
	sum := crc32.New(castagnoli)
	t := io.TeeReader(r, sum)
	head := make([]byte, len(memoryMagic)+4)
	if _, err := io.ReadFull(t, head); err != nil {
		return none, nil, fmt.Errorf("%w: truncated header: %w", group.ErrMalformed, err)
	}
	if string(head[:len(memoryMagic)]) != memoryMagic {
		return none, nil,
			fmt.Errorf(
				"%w: starts with %q instead of %q: not a snapshot, or written by a newer version",
				group.ErrMalformed, head[:len(memoryMagic)], memoryMagic)
	}
	n := binary.BigEndian.Uint32(head[len(memoryMagic):])
	if n > maxPositionBytes {
		return none, nil, fmt.Errorf("%w: position has %d bytes, the maximum is %d",
			group.ErrMalformed, n,
			maxPositionBytes)
	}
	rest := make([]byte, int(n)+8)
	if _, err := io.ReadFull(t, rest); err != nil {
		return none, nil, fmt.Errorf("%w: truncated position: %w", group.ErrMalformed, err)
	}
	size := binary.BigEndian.Uint64(rest[n:])
	var state bytes.Buffer // grow as data arrives, since size is not yet verified
	if copied, err := io.Copy(&state, io.LimitReader(t, int64(min(size, 1<<62)))); err != nil ||
		uint64(copied) != size {
		return none, nil, fmt.Errorf("%w: truncated after %d of %d bytes of state (%v)",
			group.ErrMalformed, copied, size, err)
	}
	want := sum.Sum32()
	var trailer [4]byte
	if _, err := io.ReadFull(r, trailer[:]); err != nil {
		return none, nil, fmt.Errorf("%w: truncated checksum: %w", group.ErrMalformed, err)
	}
	if got := binary.BigEndian.Uint32(trailer[:]); got != want {
		return none, nil, fmt.Errorf("%w: checksum is %08x, expected %08x", group.ErrMalformed, got,
			want)
	}
	pos, err := group.DecodePosition(rest[:n])
	return pos, state.Bytes(), err
}
