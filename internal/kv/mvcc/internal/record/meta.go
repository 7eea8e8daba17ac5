package record

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Pebble keys of this package's metadata. Each value is a big-endian 8-byte integer.
const (
	metaRevision  = "mrevision"
	metaCompacted = "mcompacted"
	metaBytes     = "mbytes"
	metaHash      = "mhash"
)

// Meta is the metadata of the key space.
type Meta struct {
	// Revision is the latest revision.
	Revision int64
	// Compacted is the revision below which nothing can be read. Before the first compaction, it is
	// neverCompacted, or 0 in a database that a Loader has written.
	Compacted int64
	// Bytes is the logical size of all readable revisions.
	Bytes int64
	// Hash covers all changes so far, in their order; see Roll.
	Hash uint64
}

// neverCompacted is the compaction revision before the first compaction. It is -1 as in etcd, so
// that compacting revision 0 succeeds once.
const neverCompacted = -1

// Create adds the initial state to the batch: no keys and, as in etcd, revision 1.
func Create(b pebbledb.Batch) error {
	return Meta{Revision: 1, Compacted: neverCompacted}.Write(b)
}

// CheckMetadata returns an error if Open would reject the metadata in db. Collector.Add checks the
// other records.
func CheckMetadata(db pebbledb.Reader) error {
	return new(Meta).Read(db)
}

// Write adds the metadata to the batch.
func (m Meta) Write(b pebbledb.Batch) error {
	for _, field := range []struct {
		name  string
		value uint64
	}{
		{metaRevision, uint64(m.Revision)}, {metaCompacted, uint64(m.Compacted)},
		{metaBytes, uint64(m.Bytes)}, {metaHash, m.Hash},
	} {
		var v [8]byte
		binary.BigEndian.PutUint64(v[:], field.value)
		if err := b.Set([]byte(field.name), v[:]); err != nil {
			return err
		}
	}
	return nil
}

// Read sets m to the stored metadata. A missing value is an error, because every database has all
// four.
func (m *Meta) Read(db pebbledb.Reader) error {
	revision, revisionErr := readNumber(db, metaRevision)
	compacted, compactedErr := readNumber(db, metaCompacted)
	sizeBytes, sizeErr := readNumber(db, metaBytes)
	hash, hashErr := readNumber(db, metaHash)
	*m = Meta{
		Revision: int64(revision), Compacted: int64(compacted), Bytes: int64(sizeBytes), Hash: hash,
	}
	return errors.Join(revisionErr, compactedErr, sizeErr, hashErr)
}

// readNumber returns the value of one metadata record.
func readNumber(db pebbledb.Reader, name string) (uint64, error) {
	v, closer, err := db.Get([]byte(name))
	if err != nil {
		return 0, fmt.Errorf("failed to read metadata record %s: %w", name, err)
	}
	defer closer.Close()
	if len(v) != 8 {
		return 0, fmt.Errorf("%w: %s has %d bytes, expected 8", ErrMalformed, name, len(v))
	}
	return binary.BigEndian.Uint64(v), nil
}

// Roll adds a change to the rolling hash. The previous hash is the seed, so the result depends on
// the order of all changes.
func (m *Meta) Roll(parts ...[]byte) {
	var d xxhash.Digest
	d.ResetWithSeed(m.Hash)
	for _, p := range parts {
		_, _ = d.Write(p) // a Digest never fails
	}
	m.Hash = d.Sum64()
}

// Compacted returns the compaction revision stored in from.
func Compacted(from pebbledb.Reader) (int64, error) {
	var m Meta
	err := m.Read(from)
	return m.Compacted, err
}

// Newest returns the latest revision stored in from.
func Newest(from pebbledb.Reader) (int64, error) {
	var m Meta
	err := m.Read(from)
	return m.Revision, err
}

// IsLogicalSize reports whether a Pebble key is that of the logical size, which Salvage reduces.
func IsLogicalSize(key []byte) bool { return string(key) == metaBytes }
