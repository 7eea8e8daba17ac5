package host

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvorum/kvorum/replica/group"
)

// The snapshot format of an on-disk state is
//
//	"kvordsk1" | position | (key | value)... | 0 | CRC-32C of all preceding bytes (4 bytes)
//
// The position, keys and values are length-prefixed. The position also appears among the keys.
const diskMagic = "kvordsk1"

// stageBatchBytes is the size of the write batches in which a snapshot is received.
const stageBatchBytes = 1 << 20

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// diskView is a snapshot to be sent to another member.
type diskView struct {
	of       *generation
	snapshot *pebble.Snapshot
	pos      group.Position
}

// View implements group.StateMachine.
func (m *onDisk) View() (group.View, error) {
	m.mu.Lock() // never snapshot in the middle of a batch of entries
	defer m.mu.Unlock()
	if m.isClosed {
		return nil, errors.New("the state machine is closed")
	}
	m.current.readers.Add(1)
	return &diskView{of: m.current, snapshot: m.current.db.NewSnapshot(), pos: m.Position()}, nil
}

func (v *diskView) Position() group.Position { return v.pos }

func (v *diskView) Close() error {
	defer v.of.readers.Done()
	return v.snapshot.Close()
}

func (v *diskView) WriteTo(w io.Writer) (int64, error) {
	sum := crc32.New(castagnoli)
	counted := &countingWriter{to: io.MultiWriter(w, sum)}
	b := bufio.NewWriterSize(counted, 64<<10)
	_, _ = b.WriteString(diskMagic) // the final Flush reports errors
	writeBytes(b, v.pos.Encode())
	r := &Reader{from: v.snapshot}
	for key, value := range r.scan([]byte{0}, []byte{0xff}) {
		writeBytes(b, key)
		writeBytes(b, value)
	}
	_ = b.WriteByte(0)
	if err := errors.Join(r.err, b.Flush()); err != nil {
		return counted.n, err
	}
	n, err := w.Write(binary.BigEndian.AppendUint32(nil, sum.Sum32()))
	return counted.n + int64(n), err
}

// writeBytes writes a length-prefixed byte string. The writer's Flush reports errors.
func writeBytes(b *bufio.Writer, text []byte) {
	_, _ = b.Write(binary.AppendUvarint(nil, uint64(len(text))))
	_, _ = b.Write(text)
}

// countingWriter counts the bytes written.
type countingWriter struct {
	to io.Writer
	n  int64
}

func (c *countingWriter) Write(b []byte) (int, error) {
	n, err := c.to.Write(b)
	c.n += int64(n)
	return n, err
}

// checksumReader computes the CRC-32C of the bytes read.
type checksumReader struct {
	from *bufio.Reader
	sum  uint32
}

func (s *checksumReader) Read(b []byte) (int, error) {
	n, err := s.from.Read(b)
	s.sum = crc32.Update(s.sum, castagnoli, b[:n])
	return n, err
}

func (s *checksumReader) ReadByte() (byte, error) {
	b, err := s.from.ReadByte()
	if err == nil {
		s.sum = crc32.Update(s.sum, castagnoli, []byte{b})
	}
	return b, err
}

// Stage implements group.StateMachine.
func (m *onDisk) Stage(pos group.Position, from io.Reader) error {
	m.staging.Lock()
	defer m.staging.Unlock()
	m.mu.Lock()
	current := m.current.name
	m.mu.Unlock()
	return m.stage(current, pos, func(name string) error { return m.receive(name, pos, from) })
}

func (m *onDisk) receive(name string, pos group.Position, from io.Reader) error {
	db, err := m.openDB(name, false)
	if err != nil {
		return err
	}
	err = fill(db, pos, &checksumReader{from: bufio.NewReaderSize(from, 64<<10)})
	if err == nil {
		err = db.Flush()
	}
	return errors.Join(err, db.Close())
}

func fill(db *pebble.DB, pos group.Position, r *checksumReader) error {
	if err := r.readHeader(diskMagic, pos); err != nil {
		return err
	}
	b := db.NewBatch()
	defer func() { _ = b.Close() }()
	for {
		key, err := readBytes(r)
		if err != nil {
			return err
		}
		if len(key) > 0 {
			value, err := readBytes(r)
			if err := errors.Join(err, b.Set(key, value, nil)); err != nil {
				return err
			}
		}
		if len(key) == 0 || b.Len() >= stageBatchBytes {
			if err := errors.Join(db.Apply(b, pebble.NoSync), b.Close()); err != nil {
				return err
			}
			b = db.NewBatch()
		}
		if len(key) == 0 {
			break
		}
	}
	return r.verify()
}

// readHeader checks the start of a snapshot.
func (s *checksumReader) readHeader(want string, pos group.Position) error {
	magic := make([]byte, len(want))
	if _, err := io.ReadFull(s, magic); err != nil {
		return fmt.Errorf("%w: truncated header: %w", group.ErrMalformed, err)
	}
	if string(magic) != want {
		return fmt.Errorf("%w: snapshot starts with %q, expected %q: check that all members use "+
			"the same kind of state (InMemory, OnDisk or OnEngine), and whether the sender "+
			"runs a newer version", group.ErrMalformed, magic, want)
	}
	head, err := readBytes(s)
	if err != nil {
		return err
	}
	got, err := group.DecodePosition(head)
	if err != nil || got.Index != pos.Index || got.Term != pos.Term {
		return fmt.Errorf("%w: snapshot is at index %d, term %d, expected index %d, term %d (%v)",
			group.ErrMalformed, got.Index, got.Term, pos.Index, pos.Term, err)
	}
	return nil
}

// verify checks the checksum at the end of a snapshot.
func (s *checksumReader) verify() error {
	want := s.sum
	var trailer [4]byte
	if _, err := io.ReadFull(s, trailer[:]); err != nil {
		return fmt.Errorf("%w: truncated checksum: %w", group.ErrMalformed, err)
	}
	if sum := binary.BigEndian.Uint32(trailer[:]); sum != want {
		return fmt.Errorf("%w: checksum is %08x, expected %08x", group.ErrMalformed, sum, want)
	}
	return nil
}

// Install implements group.StateMachine.
func (m *onDisk) Install(pos group.Position) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.swapMu.Lock()
	defer m.swapMu.Unlock()
	name, err := m.activate(currentFile, m.current.name, pos)
	if err != nil || name == m.current.name {
		return err
	}
	old := m.current
	if err := m.load(name); err != nil {
		return err
	}
	m.host.notifier.notifyRestored(pos.Index)
	m.retiring.Go(func() {
		old.readers.Wait()
		if err := errors.Join(old.db.Close(), m.fs.RemoveAll(m.join(old.name))); err != nil {
			m.log.Warn("failed to remove the old database after installing a snapshot", "error", err)
		}
	})
	return nil
}
