package store

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/raft/sizing"
	"github.com/kvorum/kvorum/internal/util/pebbledb"
	"github.com/kvorum/kvorum/replica/eintr"
	"github.com/kvorum/kvorum/replica/group"
)

// Options configures a Store. FS and Dir are required.
type Options struct {
	FS     vfs.FS
	Dir    string
	Logger *slog.Logger
	// Deterministic disables background pruning and Pebble's automatic compactions, so that as much
	// work as possible runs on the calling goroutine. The simulator sets it.
	Deterministic bool
	// MemTableBytes is the size of Pebble's memtable. It is roughly the amount of data written by
	// one flush, and the most that is replayed from the Raft log after a crash.
	MemTableBytes uint64
	// WriteBufferBytes limits all memtables together, including those that are waiting to be
	// flushed. Writes stall at the limit. The default is four memtables.
	WriteBufferBytes uint64
	// BlockCacheBytes is the size of Pebble's block cache. The cache also uses any space that the
	// memtables have not filled. ResizeCaches can raise the size up to MaxBlockCacheBytes.
	BlockCacheBytes, MaxBlockCacheBytes int64
	// OpenTables is the approximate limit on the number of open database files. 0 selects Pebble's
	// default.
	OpenTables int
	// FileCache, if set, holds the open files of several databases, and replaces OpenTables.
	FileCache *pebbledb.FileCache
	// ValueCacheBytes is the size of the value cache; see mvcc.Options.
	ValueCacheBytes int64
	// LongKeys is the approximate number of keys that one Apply call may touch while it blocks
	// readers. Larger calls use mvcc.State.BeginLong.
	LongKeys int
	// ResponseBytes limits the memory of the responses that one Apply call builds. It never affects
	// the stored data; see Result.Omitted. If it is 0, the limit is derived from the memory
	// available to the process.
	ResponseBytes int64
	// StageSyncBytes is the number of bytes of a received snapshot after which they are written
	// back to disk. 0 selects a default that suits a disk shared with the Raft log.
	StageSyncBytes int
	// Leases, if set, is notified of granted and revoked leases. It is called during Apply, before
	// the changes become visible to readers.
	Leases lease.Observer
	// Members, if set, is called with each new member table, from Apply or Install. It must not
	// block or call the Store.
	Members func(MemberTable)
	// CatalogChanged, if set, is called when Catalog may have changed. It must not block.
	CatalogChanged func()
	// OnLoadProgress, if set, receives progress reports while Open reads the keys; see
	// mvcc.Options.
	OnLoadProgress func(records, all int) error
	// OnIndexBuild, if set, is called with a memory estimate before all keys are read; see
	// mvcc.Options.
	OnIndexBuild func(bytes int) (done func())
	// IndexBytes limits the memory of the key index, and IndexBuildBytes that for building it; see
	// mvcc.Options. ResizeIndex changes the former.
	IndexBytes, IndexBuildBytes int64
	// SummaryBytes is mvcc.Options.SummaryBytes.
	SummaryBytes int64
	// Now, if set, is the clock that times each Apply call. The duration is used only for
	// monitoring: a call that exceeds SlowApply is logged, and Applied receives the number of
	// entries and the duration of every call. Applied must not block. Now also times the writeback
	// of SSTables and each file operation, so it must be safe for concurrent use; see tableFile.
	Now       func() time.Time
	SlowApply time.Duration
	Applied   func(entries int, took time.Duration)
	// Sleep, if set together with Now, paces Pebble's compactions; see pacer. Both are then also
	// called from Pebble's goroutines.
	Sleep func(time.Duration)
	// Pruned, if set, is called after each pruning step.
	Pruned func(PruneStep)
	// PruneUrgently, if set, reports whether pruning should shorten its pauses to free memory.
	PruneUrgently func() bool
	// Fatal is called when the disk fails. The process must then exit promptly (invariant R6).
	// Fatal may be called more than once, and from Pebble's goroutines. The default panics.
	Fatal func(error)
	// OnDamage, if set, is called instead of Fatal for corruption and read errors, when Damage or
	// Failure has changed. It must not block or call the Store.
	OnDamage func()
	// OnCorruptOpen, if set, is called if Open finds corruption, with the last known configuration,
	// which may be empty. If it returns nil, Open succeeds, and Failure returns the cause.
	OnCorruptOpen func(cause error, last group.Configuration) error
	// LogTruncated, if set, returns the last entry that the Raft log has dropped. Open calls it
	// only to tell a torn write from corruption.
	LogTruncated func() group.Index

	verify     bool             // see mvcc.Options.Verify
	readOnly   bool             // set by Inspect and OpenDryRun
	salvaging  bool             // tables may be missing
	formats    []databaseFormat // databaseFormats, except in tests
	blocks     *blockCache      // if nil, openPebble creates one
	batchBytes int64            // defaultBatchBytes, except in tests
}

// Default values for Options.
const (
	DefaultMemTableBytes   = 16 << 20
	DefaultBlockCacheBytes = 16 << 20
	DefaultLongKeys        = 4096
	// maxRangeReaders limits the cores that one range uses to read its values.
	maxRangeReaders = 4
	// formatVersion is the version of the database format at feature level 0.
	formatVersion = 1
)

func (o Options) withDefaults() Options {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.MemTableBytes = cmp.Or(o.MemTableBytes, DefaultMemTableBytes)
	o.WriteBufferBytes = cmp.Or(o.WriteBufferBytes, 4*o.MemTableBytes)
	o.BlockCacheBytes = cmp.Or(o.BlockCacheBytes, DefaultBlockCacheBytes)
	o.LongKeys = cmp.Or(o.LongKeys, DefaultLongKeys)
	o.batchBytes = cmp.Or(o.batchBytes, defaultBatchBytes)
	if o.ResponseBytes == 0 {
		o.ResponseBytes = sizing.LimitsFor(0, 0).ResponseBytes
	}
	if o.Fatal == nil {
		o.Fatal = func(err error) { panic(err) }
	}
	if o.CatalogChanged == nil {
		o.CatalogChanged = func() {}
	}
	if o.formats == nil {
		o.formats = databaseFormats
	}
	o.FS = eintr.FS(o.FS)
	return o
}

// Store is the replicated state machine. It implements group.StateMachine. Its read methods are
// safe for concurrent use, including concurrently with Apply and Install.
//
// Store itself only changes the state: it applies entries, installs snapshots and notifies the
// observers. Each embedded part has one other responsibility, and has no reference to the Store.
type Store struct {
	database
	keyReader
	metadataReader
	caches
	stager
	pruner
	scrubber
	upkeep
	indexer indexer

	observer Observer
	tokens   Tokens
	// reader and decoded are used only by the apply goroutine.
	reader     *command.Reader
	decoded    []decodedCommand
	rejections rejectionLog
}

var _ group.StateMachine = (*Store)(nil)

// newStore connects the parts of a Store. It opens no database and starts no goroutine.
func newStore(opts Options) *Store {
	signal := func() chan struct{} { return make(chan struct{}, 1) }
	s := &Store{reader: command.NewReader()}
	s.database = database{opts: opts, tablesChanged: signal(), stop: make(chan struct{})}
	db := &s.database
	s.keyReader = keyReader{db: db, hashing: make(chan struct{}, maxHashes)}
	s.metadataReader = metadataReader{db: db}
	s.caches = caches{db: db, indexer: &s.indexer}
	s.stager = stager{db: db}
	s.indexer = indexer{db: db, due: signal()}
	s.pruner = pruner{db: db, indexer: &s.indexer, due: signal(), awaited: signal()}
	s.upkeep = upkeep{db: db, metadataChanged: signal(), written: signal()}
	s.scrubber = scrubber{db: db, upkeep: &s.upkeep}
	return s
}

// Observer is notified of all key changes, in order, on the apply goroutine. Its methods must not
// block or call the Store.
type Observer interface {
	// Recording reports whether the next batch should record events.
	Recording() bool
	// Applied is called when the store has reached revision. events holds the changes since the
	// previous call. If Recording returned false, events is empty and recorded is false. One Apply
	// call may cause several calls.
	Applied(revision int64, events []mvcc.Event, recorded bool)
	// Installed is called with the new revision when a snapshot has replaced the database.
	Installed(revision int64)
}

// PreviousObserver is an optional interface of an Observer.
type PreviousObserver interface {
	// RecordingPrevious reports whether the next events should have mvcc.Event.Previous.
	RecordingPrevious() bool
}

// Observe registers the observer. Call it once, before the first Apply.
func (s *Store) Observe(o Observer) { s.observer = o }
