package storage

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/group"
)

// The snapshot format of an Engine is
//
//	"kvoreng1" | position | chunk... | 0 | CRC-32C of all preceding bytes (4 bytes)
//
// The position and the chunks are length-prefixed. The chunks form the stream of Engine.Snapshot.
const (
	engineMagic      = "kvoreng1"
	engineChunkBytes = 64 << 10
)

type engineView struct {
	stream io.ReadCloser
	pos    group.Position
	views  *sync.WaitGroup
}

// View implements group.StateMachine.
func (m *EngineState) View() (group.View, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.checkUsableLocked(); err != nil {
		return nil, err
	}
	stream, err := m.engine.Snapshot()
	if err != nil {
		return nil, fmt.Errorf("snapshot the database: %w", err)
	}
	m.views.Add(1)
	return &engineView{stream, m.Position(), m.views}, nil
}

func (v *engineView) Position() group.Position { return v.pos }

func (v *engineView) Close() error {
	defer v.views.Done()
	return v.stream.Close()
}

func (v *engineView) WriteTo(w io.Writer) (int64, error) {
	sum := crc32.New(castagnoli)
	counted := &countingWriter{to: io.MultiWriter(w, sum)}
	b := bufio.NewWriterSize(counted, 2*engineChunkBytes)
	_, _ = b.WriteString(engineMagic) // Flush reports errors
	writeBytes(b, v.pos.Encode())
	for chunk, more := make([]byte, engineChunkBytes), true; more; {
		n, err := v.stream.Read(chunk)
		if n > 0 {
			writeBytes(b, chunk[:n])
		}
		if more = err == nil; err == io.EOF {
			err = b.WriteByte(0)
		}
		if err := errors.Join(err, b.Flush()); err != nil {
			return counted.n, err
		}
	}
	n, err := w.Write(binary.BigEndian.AppendUint32(nil, sum.Sum32()))
	return counted.n + int64(n), err
}

// chunkReader returns the contents of the chunks. It returns io.EOF only after a valid checksum.
type chunkReader struct {
	from *checksumReader
	left uint64 // bytes of the current chunk
	err  error
}

func (r *chunkReader) Read(b []byte) (n int, err error) {
	if r.err == nil && r.left == 0 {
		if r.left, err = binary.ReadUvarint(r.from); err == nil && r.left == 0 {
			if r.err = r.from.verify(); r.err == nil {
				r.err = io.EOF
			}
		}
	}
	if r.err == nil && err == nil {
		n, err = r.from.Read(b[:min(uint64(len(b)), r.left)])
		r.left -= uint64(n)
	}
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		r.err = err
	}
	return n, r.err
}

// Stage implements group.StateMachine.
func (m *EngineState) Stage(pos group.Position, from io.Reader) error {
	m.staging.Lock()
	defer m.staging.Unlock()
	m.mu.Lock()
	current := m.current
	m.mu.Unlock()
	return m.stage(current, pos, func(name string) error {
		r := &checksumReader{from: bufio.NewReaderSize(from, engineChunkBytes)}
		if err := r.readHeader(engineMagic, pos); err != nil {
			return err
		}
		if err := disk.MakeDir(m.fs, m.join(name)); err != nil {
			return err
		}
		chunks := &chunkReader{from: r}
		// The engine writes its own files, so its input has to stand in for them.
		input := disk.NewJob(m.fs, m.dir).Reader(chunks)
		if err := m.engine.Restore(m.join(name), input); err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, input); err != nil { // Restore need not read to the end
			return err
		}
		return m.syncTree(m.join(name))
	})
}

func (m *EngineState) syncTree(root string) error {
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir():
			return disk.SyncDir(m.fs, path)
		}
		f, err := os.OpenFile(path, os.O_RDWR, 0) // Windows syncs only writable files
		if errors.Is(err, os.ErrPermission) {
			f, err = os.Open(path)
		}
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close())
	})
}

// Install implements group.StateMachine.
func (m *EngineState) Install(pos group.Position) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.readMu.lock()
	defer m.readMu.unlock()
	old, views := m.current, m.views
	name, err := m.activate(engineFile, old, pos)
	if err != nil || name == old {
		return err
	}
	m.current = ""
	if err = m.engine.Close(); err == nil {
		err = m.load(name)
	}
	if got := m.Position().Index; err == nil && got != pos.Index {
		err = fmt.Errorf("the snapshot of index %d contains the state at index %d: Engine."+
			"Snapshot must capture the state before it returns", pos.Index, got)
	}
	if err != nil {
		return m.host.Halt(err)
	}
	m.host.EndInstall(pos.Index)
	m.retiring.Go(func() {
		views.Wait()
		if err := m.fs.RemoveAll(m.join(old)); err != nil {
			m.log.Warn("failed to remove the old database after installing a snapshot", "error", err)
		}
	})
	return nil
}
