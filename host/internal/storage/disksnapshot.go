package storage

import (
	"bufio"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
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

// diskView is a snapshot to be sent to another member.
type diskView struct {
	of       *generation
	snapshot pebbledb.Snapshot
	pos      group.Position
}

// View implements group.StateMachine.
func (m *Disk) View() (group.View, error) {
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
	r := &Reader{from: v.snapshot.Reader}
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

// Stage implements group.StateMachine.
func (m *Disk) Stage(pos group.Position, from io.Reader) error {
	m.staging.Lock()
	defer m.staging.Unlock()
	m.mu.Lock()
	current := m.current.name
	m.mu.Unlock()
	return m.stage(current, pos, func(name string) error { return m.receive(name, pos, from) })
}

func (m *Disk) receive(name string, pos group.Position, from io.Reader) error {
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

func fill(db *database, pos group.Position, r *checksumReader) error {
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
			if err := errors.Join(err, b.Set(key, value)); err != nil {
				return err
			}
		}
		if len(key) == 0 || b.Len() >= stageBatchBytes {
			// A snapshot does not announce its size, so there is no check in advance.
			if err := db.CheckGrowth(int64(b.Len()), db.Flush); err != nil {
				return err
			}
			if err := errors.Join(db.commit(b), b.Close()); err != nil {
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

// Install implements group.StateMachine.
func (m *Disk) Install(pos group.Position) error {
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
	m.host.EndInstall(pos.Index)
	m.retiring.Go(func() {
		old.readers.Wait()
		if err := errors.Join(old.db.Close(), m.fs.RemoveAll(m.join(old.name))); err != nil {
			m.log.Warn("failed to remove the old database after installing a snapshot", "error", err)
		}
	})
	return nil
}
