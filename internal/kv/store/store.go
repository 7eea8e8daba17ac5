package store

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/kv/command"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/raft/sizing"
	"github.com/kvorum/kvorum/internal/raft/statedir"
	"github.com/kvorum/kvorum/internal/util/budget"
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
	FileCache *pebble.FileCache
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
	// NeededKeys, if set, must contain every key that the entries after Open or Install access.
	// Other keys are then left out of the index to save memory. After those entries, the Store
	// supports only Keys, HashAt, and ResetAsNewCluster, which needs a bump if there were any.
	NeededKeys mvcc.KeySet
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
	// IndexBuildBytes is mvcc.Options.BuildBytes.
	IndexBuildBytes int64
	// HistoryIndexBytes is mvcc.Options.HistoryIndexBytes. It applies from feature level 2.
	HistoryIndexBytes int64
	// SummaryBytes is mvcc.Options.SummaryBytes.
	SummaryBytes int64
	// Now, if set, is the clock that times each Apply call. The duration is used only for
	// monitoring: a call that exceeds SlowApply is logged, and Applied receives the number of
	// entries and the duration of every call. Applied must not block. Now also times the writeback
	// of SSTables, so it must be safe for concurrent use; see tableFile.
	Now       func() time.Time
	SlowApply time.Duration
	Applied   func(entries int, took time.Duration)
	// Sleep, if set together with Now, paces Pebble's compactions; see pacer. Both are then also
	// called from Pebble's goroutines. Install uses Sleep to wait for reads; see unloadIndex.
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

	verify    bool             // see mvcc.Options.Verify
	readOnly  bool             // set by Inspect and OpenDryRun
	salvaging bool             // tables may be missing
	formats   []databaseFormat // databaseFormats, except in tests
	blocks    *blockCache      // if nil, openPebble creates one
}

// Default values for Options.
const (
	DefaultMemTableBytes   = 16 << 20
	DefaultBlockCacheBytes = 16 << 20
	DefaultLongKeys        = 4096
	// rangeStreamChunkBytes is the target size of one RangeStream message. grpc-go clears a buffer
	// of 1 MiB for every received message above 32 KiB, so larger messages save the client time.
	// With one more pod, a message still fits into the write buffer of the gRPC server.
	rangeStreamChunkBytes = 224 << 10
	// maxHashes limits the number of concurrent HashAt calls, because each reads the whole
	// database.
	maxHashes = 2
	// maxRangeReaders limits the cores that one range uses to read its values.
	maxRangeReaders = 4
	// formatVersion is the version of the database format at feature level 0.
	formatVersion = 1
)

func (o Options) withDefaults() Options {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.MemTableBytes == 0 {
		o.MemTableBytes = DefaultMemTableBytes
	}
	if o.WriteBufferBytes == 0 {
		o.WriteBufferBytes = 4 * o.MemTableBytes
	}
	if o.BlockCacheBytes == 0 {
		o.BlockCacheBytes = DefaultBlockCacheBytes
	}
	if o.LongKeys == 0 {
		o.LongKeys = DefaultLongKeys
	}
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
type Store struct {
	opts Options
	open openDatabases

	mu       sync.RWMutex
	closed   bool
	current  *generation
	position atomic.Pointer[group.Position]
	level    atomic.Uint64          // the feature level of current
	damage   atomic.Pointer[damage] // that of current

	observer Observer
	tokens   Tokens
	staging  sync.Mutex // serializes Stage and Install
	staged   atomic.Pointer[stagedRecords]
	// reader and decoded are used only by the apply goroutine.
	reader     *command.Reader
	decoded    []decodedCommand
	rejections rejectionLog

	hashing chan struct{} // semaphore for HashAt
	prune   chan struct{} // wakes the pruning goroutine
	// summarize wakes the goroutine that writes key summaries and the disk index.
	summarize chan struct{}
	// These wake runUpkeep.
	metadataChanged, tablesChanged, written chan struct{}
	// copyingMetadata serializes CopyMetadata, whose calls share a temporary file.
	copyingMetadata sync.Mutex
	// pruneWaiters counts the calls of AwaitPruning.
	pruneWaiters atomic.Int32
	// reclaimAbandoned is set until the pruning goroutine takes over from a canceled Reclaim.
	reclaimAbandoned atomic.Bool
	stop             chan struct{}
	running          sync.WaitGroup
}

var _ group.StateMachine = (*Store)(nil)

// Observer is notified of all key changes, in order, on the apply goroutine. Its methods must not
// block or call the Store.
type Observer interface {
	// Recording reports whether the next Apply call should record events.
	Recording() bool
	// Applied is called when the store has reached revision. events holds the changes since the
	// previous call. If Recording returned false, events is empty and recorded is false.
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

// generation is one open database, which stays current until a snapshot is installed. It is
// reference-counted and is closed when the last reference is released.
type generation struct {
	name    string // subdirectory of Options.Dir
	db      *pebble.DB
	blocks  *blockCache // valid while db is open
	monitor *diskMonitor
	state   *mvcc.State
	members *memberTable
	leases  *lease.Table
	quotas  *quotaTable

	alarms      *alarmTable
	downgrade   *downgradeRow
	version     *clusterVersionRow
	level       *featureLevelRow
	hashReset   *hashResetRow
	autopilot   *autopilotRow
	catalog     *cell[Catalog]
	checkpoints checkpoints

	auth    authTable
	refs    atomic.Int64
	durable atomic.Uint64 // the last index known to be on disk
	flushed atomic.Bool   // a flush has completed, so durable must be read again
	retired atomic.Bool   // replaced by a snapshot; the files are deleted after the last release
	once    sync.Once     // guards closeGeneration
	// unloaded is set while Install frees the key index. The channel is closed when Install ends.
	unloaded atomic.Pointer[chan struct{}]
	// durableMu makes callers of DurableIndex wait for the one that reads durable again.
	durableMu sync.Mutex

	placeholder  bool // db is in memory, because the database could not be opened
	damage       *damage
	openedTables map[pebble.TableNum]bool // belongs to runUpkeep
}

// generation returns the current open database, which the caller must release. After Close, its
// Pebble database must not be used. Its key index may be empty; reads of keys use acquireOpen.
func (s *Store) generation() *generation {
	s.mu.RLock()
	defer s.mu.RUnlock()
	s.current.refs.Add(1)
	return s.current
}

// acquireDatabase is like generation, but returns ErrClosed after Close.
func (s *Store) acquireDatabase() (*generation, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.closed {
		return nil, ErrClosed
	}
	s.current.refs.Add(1)
	return s.current, nil
}

// Readers returns the number of reads in progress.
func (s *Store) Readers() int {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return max(int(s.current.refs.Load())-1, 0) // the store itself holds one reference
}

func (s *Store) isClosed() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.closed
}

func (s *Store) release(g *generation) {
	if g.refs.Add(-1) == 0 {
		g.once.Do(func() { s.closeGeneration(g) })
	}
}

// openDatabases counts the generations that have not been closed.
type openDatabases struct {
	mu    sync.Mutex
	count int
	last  func() // called when count drops to 0
}

func (o *openDatabases) add() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.count++
}

func (o *openDatabases) remove() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.count--; o.count == 0 && o.last != nil {
		o.last()
	}
}

// AfterClose calls release once the store no longer changes its directory. Close does not wait for
// reads in progress, and their database stays open until they end. If there are none, release is
// called at once and its error is returned. Call AfterClose at most once, after Close.
func (s *Store) AfterClose(release func() error) error {
	s.open.mu.Lock()
	defer s.open.mu.Unlock()
	if s.open.count == 0 {
		return release()
	}
	s.open.last = func() {
		if err := release(); err != nil {
			s.opts.Logger.Warn("failed to release the data directory", "error", err)
		}
	}
	return nil
}

// closeGeneration closes a generation that has no references left.
func (s *Store) closeGeneration(g *generation) {
	defer s.open.remove()
	g.monitor.pacer.stop()
	err := g.db.Close()
	if g.retired.Load() {
		err = errors.Join(err, s.opts.discard(g.name))
	}
	if err != nil {
		s.opts.Logger.Warn("failed to close or remove a database that is no longer in use",
			"error", err)
	}
}

// Position implements group.StateMachine.
func (s *Store) Position() group.Position { return *s.position.Load() }

// DurableIndex implements group.StateMachine.
func (s *Store) DurableIndex() group.Index {
	g := s.generation()
	defer s.release(g)
	g.durableMu.Lock()
	defer g.durableMu.Unlock()
	if !s.isClosed() && g.flushed.CompareAndSwap(true, false) {
		if index, err := statedir.DurableIndex(g.db, []byte(metaPosition)); err != nil {
			s.opts.Logger.Warn("failed to read the last durable index from the database", "error",
				err)
			g.flushed.Store(!isDamage(s.checkRead(g, err))) // if corrupt, await the next flush
		} else {
			g.durable.Store(max(g.durable.Load(), uint64(index)))
		}
	}
	return group.Index(g.durable.Load())
}

// Flush implements group.StateMachine.
func (s *Store) Flush() error {
	g, err := s.acquireDatabase()
	if err != nil {
		return err
	}
	defer s.release(g)
	if err := g.db.Flush(); err != nil {
		return fmt.Errorf("failed to flush the database: %w", err)
	}
	g.flushed.Store(true)
	return nil
}

// DropValueCache empties the value cache; see mvcc.State. It does nothing after Close.
func (s *Store) DropValueCache() {
	g, err := s.acquireDatabase()
	if err != nil {
		return
	}
	defer s.release(g)
	g.state.DropValueCache()
}

// Close implements group.StateMachine. Reads in progress complete normally, and later reads return
// ErrClosed.
func (s *Store) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	g := s.current
	s.mu.Unlock()
	close(s.stop)
	s.running.Wait()
	if n := g.refs.Load(); n > 1 {
		s.opts.Logger.Info("closing the database after the reads in progress complete", "readers",
			n-1)
	}
	s.release(g)
	return nil
}

// Range reads keys as of this member's applied index. Only the revision is set in the response
// header.
func (s *Store) Range(ctx context.Context, req *pb.RangeRequest) (_ *pb.RangeResponse, err error) {
	g, err := s.acquireOpen()
	if err != nil {
		return nil, err
	}
	defer s.endRead(g, &err)
	// Drop any earlier reservation: a request holds one result at a time.
	budget.FromContext(ctx).Release()
	res, err := g.state.Range(ctx, req)
	if err != nil {
		return nil, err
	}
	return rangeResponse(res), nil
}

// RangeInMemory is a fast path of Range for reading one key at the latest revision without disk
// access. It returns nil if the request does not qualify.
func (s *Store) RangeInMemory(req *pb.RangeRequest) *pb.RangeResponse {
	g, err := s.acquireDatabase()
	if err != nil {
		return nil
	}
	defer s.release(g)
	if g.unloaded.Load() != nil {
		return nil
	}
	if res := g.state.RangeInMemory(req); res != nil && g.damage.failed() == nil {
		return rangeResponse(res)
	}
	return nil
}

// RangeStream is like Range, but sends the keys in chunks, all from the same revision. Only the
// last chunk has Header, Count and More set. send must copy the values that it retains.
func (s *Store) RangeStream(
	ctx context.Context, req *pb.RangeRequest, send func(*pb.RangeStreamResponse) error,
) (err error) {
	g, err := s.acquireOpen()
	if err != nil {
		return err
	}
	defer s.endRead(g, &err)
	return g.state.Stream(ctx, req, rangeStreamChunkBytes,
		func(chunk *mvcc.Result, last bool) error {
			if err := g.damage.failed(); err != nil {
				return err
			}
			resp := &pb.RangeResponse{Kvs: chunk.KVs}
			if last {
				resp = rangeResponse(chunk)
			}
			return send(&pb.RangeStreamResponse{RangeResponse: resp})
		})
}

// Children lists the immediate children of a key prefix; see mvcc.State.Children.
func (s *Store) Children(b mvcc.ListRequest) (_ *mvcc.Listing, err error) {
	g, err := s.acquireOpen()
	if err != nil {
		return nil, err
	}
	defer s.endRead(g, &err)
	return g.state.Children(b)
}

// KeyHistory returns the retained changes of a key; see mvcc.State.KeyHistory.
func (s *Store) KeyHistory(q mvcc.HistoryRequest) (_ []mvcc.KeyChange, _ bool, err error) {
	g, err := s.acquireOpen()
	if err != nil {
		return nil, false, err
	}
	defer s.endRead(g, &err)
	return g.state.KeyHistory(q)
}

// Since compares keys with their values at an earlier revision; see mvcc.State.Since.
func (s *Store) Since(ctx context.Context, q mvcc.DiffRequest) (_ *mvcc.Diff, err error) {
	g, err := s.acquireOpen()
	if err != nil {
		return nil, err
	}
	defer s.endRead(g, &err)
	return g.state.Since(ctx, q)
}

// ReadTxn executes a read-only transaction. All of its operations see the same revision.
func (s *Store) ReadTxn(ctx context.Context, req *pb.TxnRequest) (_ *pb.TxnResponse, err error) {
	if !command.IsReadOnly(req) {
		return nil, fmt.Errorf("%w: transaction is not read-only", ErrInvalidRequest)
	}
	g, err := s.acquireOpen()
	if err != nil {
		return nil, err
	}
	defer s.endRead(g, &err)
	for {
		budget.FromContext(ctx).Release()
		v := &revisionView{ctx: ctx, state: g.state, revision: g.state.Revision()}
		resp, err := v.txn(req)
		if errors.Is(err, errCompactedDuringRead) {
			continue
		}
		return resp, err
	}
}

// errCompactedDuringRead means that the revision of a read-only transaction was compacted while the
// transaction ran. ReadTxn then retries.
var errCompactedDuringRead = errors.New("revision was compacted during the read")

// revisionView reads the keys at a fixed revision.
type revisionView struct {
	ctx      context.Context
	state    *mvcc.State
	revision int64
}

// Each implements view. Values read by a compare are not part of the response, so they are not
// charged to the memory budget.
func (v *revisionView) Each(req *pb.RangeRequest, visit func(*mvccpb.KeyValue) bool) error {
	req.Revision = v.revision
	var err error
	if len(req.RangeEnd) > 0 {
		err = v.state.Each(v.ctx, req, visit)
	} else if res, failed := v.state.Range(budget.NewContext(v.ctx, nil), req); failed != nil {
		err = failed
	} else if len(res.KVs) > 0 {
		visit(res.KVs[0])
	}
	if errors.Is(err, ErrCompacted) {
		return errCompactedDuringRead
	}
	return err
}

// reserve reserves memory for all range operations selected by path, before the first one runs.
func (v *revisionView) reserve(req *pb.TxnRequest, path []bool) error {
	memory := budget.FromContext(v.ctx)
	if memory == nil {
		return nil
	}
	var size int64
	_, err := walk(req, path, func(op *pb.RequestOp) error {
		if size += v.state.RangeBytes(op.GetRequestRange(), memory.Max()); size > memory.Max() {
			return budget.ErrTooLarge
		}
		return context.Cause(v.ctx)
	})
	if err != nil {
		return err
	}
	memory.Release() // release the memory used by the compares
	return memory.Reserve(v.ctx, size)
}

func (v *revisionView) Range(req *pb.RangeRequest) (*mvcc.Result, error) {
	requested := req.Revision
	switch {
	case requested > v.revision:
		return nil, ErrFutureRev
	case requested <= 0:
		at := proto.Clone(req).(*pb.RangeRequest)
		at.Revision = v.revision
		res, err := v.state.Range(v.ctx, at)
		if errors.Is(err, ErrCompacted) {
			err = errCompactedDuringRead
		}
		if res != nil {
			res.Revision = v.revision
		}
		return res, err
	}
	res, err := v.state.Range(v.ctx, req)
	if res != nil {
		res.Revision = v.revision
	}
	return res, err
}

func (v *revisionView) txn(req *pb.TxnRequest) (*pb.TxnResponse, error) {
	path, err := selectBranches(v, req, nil)
	if err != nil {
		return nil, err
	}
	if err := v.reserve(req, path); err != nil {
		return nil, err
	}
	resp, err := v.run(req, &path)
	if err != nil {
		return nil, err
	}
	resp.Header.Revision = v.revision
	return resp, nil
}

func (v *revisionView) run(req *pb.TxnRequest, path *[]bool) (*pb.TxnResponse, error) {
	resp := &pb.TxnResponse{Header: &pb.ResponseHeader{}, Succeeded: (*path)[0]}
	*path = (*path)[1:]
	for _, op := range branch(req, resp.Succeeded) {
		if txn := op.GetRequestTxn(); txn != nil {
			inner, err := v.run(txn, path)
			if err != nil {
				return nil, err
			}
			resp.Responses = append(resp.Responses, &pb.ResponseOp{
				Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: inner},
			})
			continue
		}
		res, err := v.Range(op.GetRequestRange())
		if err != nil {
			return nil, err
		}
		resp.Responses = append(resp.Responses, &pb.ResponseOp{
			Response: &pb.ResponseOp_ResponseRange{ResponseRange: rangeResponse(res)},
		})
	}
	return resp, nil
}

// Changes lists the changes of a range of keys; see mvcc.State.Changes.
func (s *Store) Changes(
	of mvcc.Selection, from, to int64, limit int,
) (_ []mvcc.Revision, next int64, err error) {
	g, err := s.acquireOpen()
	if err != nil {
		return nil, 0, err
	}
	defer s.endRead(g, &err)
	return g.state.Changes(of, from, to, limit)
}

// Events reads the events of changes; see mvcc.State.Events.
func (s *Store) Events(changes []mvcc.Revision, maxBytes int) (_ []mvcc.Event, n int, err error) {
	g, err := s.acquireOpen()
	if err != nil {
		return nil, 0, err
	}
	defer s.endRead(g, &err)
	return g.state.Events(changes, maxBytes)
}

// Previous returns the key-value pair at the given revision, or nil if the key did not exist then.
func (s *Store) Previous(key []byte, revision int64) (_ *mvccpb.KeyValue, err error) {
	g, err := s.acquireOpen()
	if err != nil {
		return nil, err
	}
	defer s.endRead(g, &err)
	return g.state.Previous(key, revision)
}

// Revision returns the latest revision.
func (s *Store) Revision() int64 {
	g := s.generation()
	defer s.release(g)
	return g.state.Revision()
}

// CompactRevision returns the compaction revision, or -1 before the first compaction.
func (s *Store) CompactRevision() int64 {
	g := s.generation()
	defer s.release(g)
	return g.state.CompactRevision()
}

// LogicalBytes returns the total size of all readable revisions. It is the same on every member at
// the same index.
func (s *Store) LogicalBytes() int64 {
	g := s.generation()
	defer s.release(g)
	return g.state.LogicalBytes()
}

// PhysicalBytes returns the size of the database files plus the size of the memtables.
func (s *Store) PhysicalBytes() int64 {
	g, err := s.acquireOpen()
	if err != nil {
		return 0
	}
	defer s.release(g)
	m := g.db.Metrics()
	return int64(m.DiskSpaceUsage()) + int64(m.MemTable.Size)
}

// Keys returns the number of existing keys.
func (s *Store) Keys() int {
	g := s.generation()
	defer s.release(g)
	return g.state.Keys()
}

// Counts returns the operation counters. They restart from zero when a snapshot is installed.
func (s *Store) Counts() mvcc.Counts {
	g := s.generation()
	defer s.release(g)
	return g.state.Counts()
}

// Hash returns the rolling hash of all changes. It is equal on all members at the same index
// (invariant R30).
func (s *Store) Hash() uint64 {
	g := s.generation()
	defer s.release(g)
	return g.state.Hash()
}

// HashAt returns the checksum of the revisions up to rev, or up to the latest revision if rev is 0;
// see mvcc.State.HashAt. It does not block writes. At most maxHashes calls run at a time, and
// further calls wait.
func (s *Store) HashAt(
	ctx context.Context, rev int64, of mvcc.HashScope,
) (_ mvcc.KeysHash, err error) {
	g, err := s.acquireOpen()
	if err != nil {
		return mvcc.KeysHash{}, err
	}
	defer s.endRead(g, &err)
	select {
	case s.hashing <- struct{}{}:
		defer func() { <-s.hashing }()
	case <-ctx.Done():
		return mvcc.KeysHash{}, context.Cause(ctx)
	}
	return g.state.HashAt(ctx, rev, of)
}
