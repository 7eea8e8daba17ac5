package mvcc

import (
	"cmp"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/kvorum/kvorum/internal/kv/keyrun"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/index"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/read"
	"github.com/kvorum/kvorum/internal/kv/mvcc/internal/record"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
)

// Options configures a State.
type Options struct {
	// ValueCacheBytes is the size of the value cache. 0 selects DefaultValueCacheBytes.
	ValueCacheBytes int64
	// Readers is the number of goroutines that may read the values of one range. 0 means 1.
	Readers int
	// Leased, if set, is called by Open for every key that is attached to a lease.
	Leased func(key string, lease int64)
	// Collector, if set, has seen the records of the database. Open does not read them again,
	// unless they were too many for the Collector to keep.
	Collector *Collector
	// OnLoadProgress, if set, is called periodically by Open with the number of records read and
	// the estimated total. An error aborts Open. Calls are serialized.
	OnLoadProgress func(records, total int) error
	// OnIndexBuild, if set, is called before Open indexes records in memory all at once, with an
	// estimate of the memory that this takes. The returned function is called afterwards.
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
	// SkipSizeCheck lets Open accept records that do not add up to the stored logical size.
	SkipSizeCheck bool
}

// DefaultValueCacheBytes is the default of Options.ValueCacheBytes.
const DefaultValueCacheBytes = 32 << 20

// State is the multi-version key space of one Pebble database. The package comment describes the
// concurrency rules.
type State struct {
	// Reader provides the reads.
	*read.Reader

	db pebbledb.DB
	// source reads the view. Its unwritten records belong to the Writer.
	source read.Source

	// mu guards the fields from view to aborted, but not the values that index entries point to.
	mu   sync.RWMutex
	view index.View
	// superseded and tombstones queue the obsolete revisions that are not in the disk queue. They
	// are separate because a compaction drops a put at the revision that replaces it, but a
	// tombstone one revision after its own. One queue would not be in that order.
	superseded, tombstones index.Garbage
	// mergingRuns is the number of runs up to the last one that is being merged.
	mergingRuns int
	// purgedAt is the compaction revision at the start of the last completed merge of all runs,
	// or 0.
	purgedAt int64
	denied   denials
	scratch  []byte // the Writer's buffer for encoding a record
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
	maxRemoval int // the constant, except in tests

	summarized    Revision // the records up to this one are in summaries; zero if none are
	summaryBuffer summaryBuffer
	summaryBytes  int64         // Options.SummaryBytes
	summaryDueAt  atomic.Uint64 // value of counts.putBytes at which a summary is due
	// summaryPace is the value of counts.putBytes that Summarize has kept up with.
	summaryPace atomic.Uint64

	counts *counters
	bytes  atomic.Int64 // Meta.Bytes as of the last Commit, readable without waiting for a Writer
	// revision, compacted and keys are the results of Revision, CompactRevision and Keys. A member
	// must report its status even if a Writer holds mu while it waits for a disk that hangs.
	revision, compacted, keys atomic.Int64
	// layered, layerBytes and runs are such copies for the index; see publishIndexLocked.
	layered    atomic.Bool
	layerBytes atomic.Int64
	runs       atomic.Pointer[[]*keyrun.Run]
}

// publishCountsLocked updates the copies that are read without mu. The caller still holds mu, so
// that no read can return a revision that Revision has yet to report.
func (s *State) publishCountsLocked() {
	s.keys.Store(s.view.KeyCount())
	s.publishLayerBytesLocked()
	// The compaction revision is stored last, so that it never exceeds the revision.
	s.revision.Store(s.view.Meta.Revision)
	s.compacted.Store(s.view.Meta.Compacted)
}

// publishIndexLocked is like publishCountsLocked, after a change of the layers or the runs.
func (s *State) publishIndexLocked() {
	s.layered.Store(s.view.IsLayered())
	s.runs.Store(new(s.view.Disk.Runs))
	s.publishLayerBytesLocked()
}

// publishLayerBytesLocked updates the estimated memory of both layers and their garbage queues.
func (s *State) publishLayerBytesLocked() {
	sizeBytes := s.view.Active.EntryBytes() +
		int64(s.superseded.Len()+s.tombstones.Len())*index.RevisionBytes
	if s.view.Frozen != nil {
		sizeBytes += s.view.Frozen.EntryBytes()
	}
	s.layerBytes.Store(sizeBytes)
}

// Open builds the index of the keys in db. It returns ErrLostRecords if the records do not add up
// to the stored logical size, unless Options.SkipSizeCheck is set.
//
// Unless Options.ReadOnly is set, no earlier State of db may be used afterward. Open deletes the
// runs that it does not need, which are all of them if the index fits in memory again.
func Open(db pebbledb.DB, opts Options) (*State, error) {
	opts.ValueCacheBytes = cmp.Or(opts.ValueCacheBytes, DefaultValueCacheBytes)
	s := &State{
		db: db, view: index.NewView(db.Reader, opts.ValueCacheBytes), maxRemoval: maxRemoval,
		counts: new(counters), summaryBytes: cmp.Or(opts.SummaryBytes, DefaultSummaryBytes),
	}
	s.source = read.Source{
		View: &s.view, Readers: opts.Readers, IndexBytes: new(atomic.Int64),
		Effort: read.DefaultEffort, Ranges: &s.counts.ranges,
		WriterRanges: &s.counts.writerRanges,
		Unwritten:    make(map[Revision][]byte),
	}
	s.Reader = read.NewReader(db, &s.mu, &s.source)
	s.source.IndexBytes.Store(opts.IndexBytes)
	err := s.view.Meta.Read(db.Reader)
	if err != nil {
		return nil, err
	}
	s.summarized, err = record.LastSummarized(db.Reader)
	if err != nil {
		return nil, fmt.Errorf("failed to read the key summaries: %w", err)
	}
	err = s.load(opts)
	if err == nil && opts.Leased != nil {
		err = s.view.EachLeased(opts.Leased)
	}
	if err != nil {
		return nil, fmt.Errorf("failed to build the key index: %w", err)
	}
	s.publishIndexLocked()
	s.bytes.Store(s.view.Meta.Bytes)
	s.publishCountsLocked() // no other goroutine has s yet
	return s, nil
}

// DropValueCache empties the value cache. Later reads fetch values from the database and cache them
// again. It is safe for concurrent use.
func (s *State) DropValueCache() { s.view.Cache.EvictAll() }

// Revision returns the latest revision. It is safe for concurrent use and does not wait for a
// Writer.
func (s *State) Revision() int64 { return s.revision.Load() }

// CompactRevision returns the compaction revision, below which nothing can be read. Before the
// first compaction, it is -1, or 0 in a database that a Loader has written. It is safe for
// concurrent use and does not wait for a Writer.
func (s *State) CompactRevision() int64 { return s.compacted.Load() }

// LogicalBytes returns the total size of all readable revisions, including record.OverheadBytes for
// each. It is the same on every member at the same index. LogicalBytes is safe for concurrent use
// and does not wait for a Writer.
func (s *State) LogicalBytes() int64 { return s.bytes.Load() }

// Hash returns the rolling hash of all changes so far, which is equal on all members at the same
// index. It is safe for concurrent use.
func (s *State) Hash() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.view.Meta.Hash
}

// Keys returns the number of existing keys. It is safe for concurrent use and does not wait for a
// Writer.
func (s *State) Keys() int { return int(s.keys.Load()) }

// UsesDiskIndex reports whether a Writer may have to read from disk to find a key. It is safe for
// concurrent use and does not wait for a Writer.
func (s *State) UsesDiskIndex() bool { return s.layered.Load() }
