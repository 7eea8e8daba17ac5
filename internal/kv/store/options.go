package store

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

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
	// FlushesRarely is set for one of many stores in a process. A store with few writes then adds
	// fewer tables, and keeps its latest writes only in the Raft log for longer.
	FlushesRarely bool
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
	// Fatal is called when the disk fails. The process must then exit promptly (invariant R6).
	// Fatal may be called more than once, and from Pebble's goroutines. The default panics.
	Fatal func(error)
	// OnDamage, if set, is called instead of Fatal for corruption and read errors, when Damage or
	// Failure has changed. It must not block or call the Store.
	OnDamage func()
	// OnCorruptOpen, if set, is called if Open finds corruption, with the last known configuration,
	// which may be empty. If it returns nil, Open succeeds, and Failure returns the cause.
	// Otherwise Open fails, unless only the disk index is corrupt, which it then rebuilds.
	OnCorruptOpen func(cause error, last group.Configuration) error
	// SyncLog, if set, is called before an SSTable is created. It must make the entries that have
	// been applied durable in the Raft log, which must not end before the database (invariant R3).
	SyncLog func() error
	// LogTruncated, if set, returns the last entry that the Raft log has dropped. Open calls it
	// only to tell a torn write from corruption.
	LogTruncated func() group.Index

	verify      bool             // see mvcc.Options.Verify
	readOnly    bool             // Pebble and the key index write nothing
	salvaging   bool             // tables may be missing
	placeholder bool             // the database has only metadata
	formats     []databaseFormat // databaseFormats, except in tests
	blocks      *blockCache      // if nil, openPebble creates one
	batchBytes  int64            // defaultBatchBytes, except in tests
}

// Default values for Options.
const (
	DefaultMemTableBytes   = 16 << 20
	DefaultBlockCacheBytes = 16 << 20
	DefaultLongKeys        = 4096
	// defaultMemTables is the number of memtables in the default WriteBufferBytes.
	defaultMemTables = 4
)

// maxRangeReaders limits the cores that one range uses to read its values.
const maxRangeReaders = 4

func (o Options) withDefaults() Options {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.MemTableBytes = cmp.Or(o.MemTableBytes, DefaultMemTableBytes)
	o.WriteBufferBytes = cmp.Or(o.WriteBufferBytes, defaultMemTables*o.MemTableBytes)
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
	o.FS = eintr.FS(o.FS) // an interrupted system call must not count as a failure of the disk
	return o
}
