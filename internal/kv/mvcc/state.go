package mvcc

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Errors for a request whose revision is not available.
var (
	// ErrCompacted is returned for a revision that has been compacted.
	ErrCompacted = errors.New("revision has been compacted")
	// ErrFutureRev is returned for a revision that does not exist yet.
	ErrFutureRev = errors.New("revision is a future revision")
)

// Options configures a State.
type Options struct {
	// ValueCacheBytes is the size of the value cache. 0 selects DefaultValueCacheBytes.
	ValueCacheBytes int64
	// Readers is the number of goroutines that may read the values of one range. 0 means 1.
	Readers int
	// Leased, if set, is called by Open for every key that is attached to a lease.
	Leased func(key string, lease int64)
	// Collector, if set, holds the records of the database, so that Open does not read them.
	Collector *Collector
	// OnLoadProgress, if set, is called periodically by Open with the number of records read and
	// the estimated total. An error aborts Open. Calls are serialized.
	OnLoadProgress func(records, all int) error
	// OnIndexBuild, if set, is called before Open reads the database, with an estimate of the
	// memory that building the index takes. The returned function is called when Open finishes.
	OnIndexBuild func(bytes int) (done func())
	// OnRebuild, if set, is called if Open discards the disk index, before it builds a new one.
	OnRebuild func(cause error)
	// BuildBytes, if positive, is the memory that building the index may take. If all records at
	// once might need more, Open builds the index in parts and moves them to disk.
	BuildBytes int64
	// SummaryBytes is the size of the records that one summary covers. 0 selects
	// DefaultSummaryBytes.
	SummaryBytes int64
	// IndexBytes, if positive, limits the memory of the index. The rest of it moves to disk.
	IndexBytes int64
	// ReadOnly keeps Open from writing. What the disk index lacks is then indexed in memory.
	ReadOnly bool
	// Verify makes Open also compare the summaries and the disk index with their records.
	Verify bool
}

// DefaultValueCacheBytes is the default of Options.ValueCacheBytes.
const DefaultValueCacheBytes = 32 << 20

// Pebble keys of this package's metadata. Each value is a big-endian 8-byte integer.
const (
	metaRevision  = "mrevision"
	metaCompacted = "mcompacted"
	metaBytes     = "mbytes"
	metaHash      = "mhash"
)

// State is the multi-version key space of one Pebble database. The package comment describes the
// concurrency rules.
type State struct {
	db       pebbledb.DB
	snapshot pebbledb.Snapshot // set only in the result of pin
	readers  int

	// mu guards the fields from layer to aborted, but not the values that index entries point to.
	mu         sync.RWMutex
	layer                   // the active layer, which receives the writes
	frozen     *frozenLayer // nil unless Spill is writing it
	disk       diskIndex
	meta       meta
	superseded garbage
	tombstones garbage
	// mergingRuns is the number of runs up to the last one that is being merged.
	mergingRuns int
	// purgedAt is the compaction revision at the start of the last merge of all runs, or 0.
	purgedAt int64
	cache    *cache
	// unwritten holds superseded records that are in the current batch but not yet in Pebble.
	unwritten map[Revision][]byte
	scratch   []byte
	// removing is true while some revisions have been removed from the in-memory queues but not yet
	// from Pebble.
	removing bool
	// aborted is set once a Writer has changed the index, but not the database.
	aborted bool

	spilling  sync.Mutex // guards work; acquired before pruning
	work      spillWork
	owedBytes int64 // the work that KeepUp may do; belongs to the goroutine that writes
	// mergeDebtBytes is the merging that recent writes call for; see mergeBytesPerChange.
	mergeDebtBytes atomic.Int64

	pruning    sync.Mutex // guards removal and the summaries; acquired before mu
	removal    removal
	maxRemoval int

	maxChangeWork int           // maxChangeWork, except in tests
	indexBytes    *atomic.Int64 // Options.IndexBytes

	summarized    Revision // the records up to this one are in summaries; zero if none are
	summaryBuffer summaryBuffer
	summaryBytes  int64
	summaryDueAt  atomic.Uint64 // value of counts.putBytes at which a summary is due
	// summaryPace is the value of counts.putBytes that Summarize has kept up with.
	summaryPace atomic.Uint64

	counts *counts
	bytes  atomic.Int64 // meta.bytes as of the last Commit, readable without waiting for a Writer
	// These are the results of Revision, CompactRevision and Keys. A member must report its status
	// even if a Writer holds mu while it waits for a disk that hangs.
	revision, compacted, keys atomic.Int64
	// These describe the index in the same way; see publishIndexLocked.
	layered    atomic.Bool
	layerBytes atomic.Int64
	runs       atomic.Pointer[[]*keyrun.Run]
}

// publishCountsLocked updates the copies that are read without mu. The caller still holds mu, so
// that no read can return a revision that Revision has yet to report.
func (s *State) publishCountsLocked() {
	s.keys.Store(s.keyCount())
	s.publishLayerBytesLocked()
	// The compaction revision is stored last, so that it never exceeds the revision.
	s.revision.Store(s.meta.revision)
	s.compacted.Store(s.meta.compacted)
}

// publishIndexLocked is like publishCountsLocked, after a change of the layers or the runs.
func (s *State) publishIndexLocked() {
	s.layered.Store(s.isLayered())
	s.runs.Store(new(s.disk.runs))
	s.publishLayerBytesLocked()
}

func (s *State) publishLayerBytesLocked() {
	sizeBytes := s.layer.entryBytes() +
		int64(s.superseded.len()+s.tombstones.len())*indexRevisionBytes
	if s.frozen != nil {
		sizeBytes += s.frozen.entryBytes()
	}
	s.layerBytes.Store(sizeBytes)
}

// meta is the metadata of the key space.
type meta struct {
	revision  int64 // the latest revision
	compacted int64
	bytes     int64 // logical size of all readable revisions
	hash      uint64
}

// neverCompacted is the compaction revision before the first compaction. It is -1 as in etcd, so
// that compacting revision 0 succeeds once.
const neverCompacted = -1

// Create adds the initial state to the batch: no keys and, as in etcd, revision 1.
func Create(b pebbledb.Batch) error {
	return meta{revision: 1, compacted: neverCompacted}.write(b)
}

// Open builds the index of the keys in db.
func Open(db pebbledb.DB, opts Options) (*State, error) {
	opts.ValueCacheBytes = cmp.Or(opts.ValueCacheBytes, DefaultValueCacheBytes)
	s := &State{
		db: db, layer: newLayer(), cache: &cache{budget: opts.ValueCacheBytes},
		unwritten: make(map[Revision][]byte), maxRemoval: maxRemoval, counts: new(counts),
		summaryBytes:  cmp.Or(opts.SummaryBytes, DefaultSummaryBytes),
		maxChangeWork: maxChangeWork, indexBytes: new(atomic.Int64), readers: opts.Readers,
	}
	s.indexBytes.Store(opts.IndexBytes)
	err := s.meta.read(db.Reader)
	if err != nil {
		return nil, err
	}
	if s.summarized, err = lastSummarized(db.Reader); err != nil {
		return nil, fmt.Errorf("failed to read the key summaries: %w", err)
	}
	err = s.load(opts)
	if err == nil && opts.Leased != nil {
		err = s.eachLeased(opts.Leased)
	}
	if err != nil {
		return nil, fmt.Errorf("failed to build the key index: %w", err)
	}
	s.publishIndexLocked()
	s.bytes.Store(s.meta.bytes)
	s.publishCountsLocked() // no other goroutine has s yet
	return s, nil
}

// CheckMetadata returns an error if Open would reject the metadata in db. Collector.Add checks the
// other records.
func CheckMetadata(db pebbledb.Reader) error {
	return new(meta).read(db)
}

func (m meta) write(b pebbledb.Batch) error {
	for _, r := range []struct {
		name  string
		value uint64
	}{
		{metaRevision, uint64(m.revision)}, {metaCompacted, uint64(m.compacted)},
		{metaBytes, uint64(m.bytes)}, {metaHash, m.hash},
	} {
		var v [8]byte
		binary.BigEndian.PutUint64(v[:], r.value)
		if err := b.Set([]byte(r.name), v[:]); err != nil {
			return err
		}
	}
	return nil
}

func (m *meta) read(db pebbledb.Reader) error {
	get := func(name string) (uint64, error) {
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
	revision, err1 := get(metaRevision)
	compacted, err2 := get(metaCompacted)
	bytes, err3 := get(metaBytes)
	hash, err4 := get(metaHash)
	*m = meta{
		revision: int64(revision), compacted: int64(compacted), bytes: int64(bytes), hash: hash,
	}
	return errors.Join(err1, err2, err3, err4)
}

// DropValueCache empties the value cache. Later reads fetch values from the database and cache them
// again. It is safe for concurrent use.
func (s *State) DropValueCache() {
	s.cache.evictAll()
	s.cache.stored.trim(0)
}

// Revision returns the latest revision. It is safe for concurrent use and does not wait for a
// Writer.
func (s *State) Revision() int64 { return s.revision.Load() }

// CompactRevision returns the compaction revision, below which nothing can be read, or -1 before
// the first compaction. It is safe for concurrent use and does not wait for a Writer.
func (s *State) CompactRevision() int64 { return s.compacted.Load() }

// LogicalBytes returns the total size of all readable revisions, including recordOverheadBytes for
// each. It is the same on every member at the same index. LogicalBytes is safe for concurrent use
// and does not wait for a Writer.
func (s *State) LogicalBytes() int64 { return s.bytes.Load() }

// Hash returns the rolling hash of all changes so far, which is equal on all members at the same
// index. It is safe for concurrent use.
func (s *State) Hash() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.meta.hash
}

// Keys returns the number of existing keys. It is safe for concurrent use and does not wait for a
// Writer.
func (s *State) Keys() int { return int(s.keys.Load()) }

// UsesDiskIndex reports whether a Writer may have to read from disk to find a key. It is safe for
// concurrent use and does not wait for a Writer.
func (s *State) UsesDiskIndex() bool { return s.layered.Load() }

// roll adds a change to the rolling hash.
func (m *meta) roll(parts ...[]byte) {
	var d xxhash.Digest
	d.ResetWithSeed(m.hash)
	for _, p := range parts {
		_, _ = d.Write(p)
	}
	m.hash = d.Sum64()
}
