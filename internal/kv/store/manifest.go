package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/internal/util/diskerr"
)

// Pebble takes a corrupt record in its manifest for the end of the file. It then opens an older
// version of the database, and deletes all newer tables. The store therefore checks the manifest
// first. The file has LevelDB's log format: blocks of 32 KiB, filled with chunks of the form
//
//	checksum of the type and the payload, 4 bytes | length, 2 bytes | type, 1 byte | payload
const (
	manifestBlockBytes = 32 << 10
	chunkLengthOffset  = 4
	chunkTypeOffset    = 6
	chunkHeaderBytes   = 7
)

// The types of chunks. A record is one full chunk, or a first chunk and its continuations.
const (
	fullChunk  = 1
	firstChunk = 2
	lastChunk  = 4
)

// manifest describes Pebble's manifest. Its chunks are intact up to validBytes, which is at most
// sizeBytes.
type manifest struct {
	path                  string
	validBytes, sizeBytes int64
}

func (m manifest) isIntact() bool { return m.validBytes == m.sizeBytes }

func (m manifest) corrupt() error {
	return corruptFile(m.path, fmt.Errorf("invalid record at offset %d", m.validBytes))
}

// corruptIfLost returns err as corruption of the manifest if it means that data is lost.
func (m manifest) corruptIfLost(err error) error {
	if diskerr.IsLost(err) {
		return corruptFile(m.path, err)
	}
	return err
}

// verifyManifest returns ErrDamaged unless the manifest of the named database is intact, or ends in
// a record that may be a torn write. awaitWrite must wait for a write that is in progress.
func (o Options) verifyManifest(
	r *disk.UncachedReader, name string, awaitWrite func(),
) (m manifest, err error) {
	o.FS = disk.Rereading(o.FS)
	file, err := atomicfs.ReadMarker(o.FS, o.join(name), "manifest")
	m.path = o.FS.PathJoin(o.join(name), file)
	if err != nil {
		return m, m.corruptIfLost(err)
	}
	if file == "" {
		return m, corruptFile(m.path, errors.New("the marker of the manifest is missing"))
	}
	info, err := o.FS.Stat(m.path)
	if err != nil {
		return m, m.corruptIfLost(err)
	}
	m.sizeBytes = info.Size()
	awaitWrite() // the size may include a part of a record
	r.Reset(m.path)
	hasLaterRecord, err := m.scan(r)
	switch {
	case err != nil && r.Interrupted() != nil:
		return m, r.Interrupted() // the read was stopped, which shows nothing about the file
	case err != nil:
		return m, corruptFile(m.path, err)
	case hasLaterRecord:
		return m, m.corrupt()
	case m.validBytes == 0:
		// Pebble syncs the first record before it writes the marker, so that one is never torn.
		return m, m.corrupt()
	}
	return m, nil
}

// checkLastRecord returns ErrDamaged if the manifest ends in an invalid record that the Raft log
// cannot make up for. A torn write never has that effect: its flush did not complete, so the Raft
// log still has the entries. It does nothing without Options.LogTruncated.
func (o Options) checkLastRecord(name string) error {
	if o.LogTruncated == nil {
		return nil
	}
	m, err := o.verifyClosed(name)
	if err != nil || m.isIntact() {
		return err
	}
	pos, err := ReadPosition(o) // as of the last valid record
	if isDamage(err) {
		return m.corrupt() // the likely cause: the last record replaced tables that are now deleted
	}
	if err != nil {
		return err
	}
	staged, err := o.readStaged()
	if err != nil {
		return err
	}
	// The Raft log also drops its entries when it accepts a snapshot, which is then still staged.
	recoverable := max(pos.Index, staged.index)
	if recoverable < o.LogTruncated() {
		return m.corrupt()
	}
	return nil
}

// scan sets validBytes, and reports whether another record starts after an invalid chunk. Pebble
// syncs each record before it writes the next, so that chunk is not a torn write.
func (m *manifest) scan(r io.ReaderAt) (hasLaterRecord bool, _ error) {
	buffer := make([]byte, manifestBlockBytes)
	intact := true
	for start := int64(0); start < m.sizeBytes; start += manifestBlockBytes {
		n, err := r.ReadAt(buffer, start)
		if err != nil && !errors.Is(err, io.EOF) {
			return false, err
		}
		for at := 0; at < n && start+int64(at) < m.sizeBytes; {
			size, kind := decodeChunk(buffer[at:n])
			startsRecord := kind == fullChunk || kind == firstChunk
			switch {
			case at+chunkHeaderBytes > manifestBlockBytes:
				size = n - at // the rest of a block that has no room for a header is padding
			case size == 0:
				// The length cannot be trusted, so the next chunk may start at any byte.
				size = 1
				intact = false
			case !intact && startsRecord:
				return true, nil
			default:
				// The chunk is valid, and is skipped.
			}
			at += size
			if intact {
				m.validBytes = start + int64(at)
			}
		}
	}
	return false, nil
}

// decodeChunk returns the size and the type of the chunk at the start of b. Both are 0 if the
// chunk is invalid.
func decodeChunk(b []byte) (size int, kind byte) {
	if len(b) < chunkHeaderBytes {
		return 0, 0
	}
	kind = b[chunkTypeOffset]
	size = chunkHeaderBytes + int(binary.LittleEndian.Uint16(b[chunkLengthOffset:]))
	if kind < fullChunk || kind > lastChunk || size > len(b) {
		return 0, 0
	}
	if pebbleChecksum(b[chunkTypeOffset:size]) != binary.LittleEndian.Uint32(b) {
		return 0, 0
	}
	return size, kind
}
