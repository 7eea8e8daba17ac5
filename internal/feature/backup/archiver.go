package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/mvcc"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/raft/history"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
)

const (
	scratchCacheBytes = 2 << 20
	// flushTimeout limits how long shutdown waits for the archive to be flushed.
	flushTimeout = 300 * time.Millisecond
	// paused is the status of the archive before the cutover from etcd.
	paused = "continuous backup starts after the cutover from etcd; until then, back up " +
		"with snapshots (see \"kvorum snapshot save --help\")"
)

// Member is the source of the archived entries. *replica.Member implements it.
type Member interface {
	Read(ctx context.Context) (group.Index, error)
	Committed(first group.Index, mostBytes uint64) ([]*raftpb.Entry, error)
	KeepLog(first group.Index)
}

// Store is the part of store.Store that an Archiver uses.
type Store interface {
	Applied() (group.Index, int64)
	Export() (*store.Export, error)
	HashAt(ctx context.Context, rev int64, of mvcc.HashScope) (mvcc.KeysHash, error)
	Members() []store.Member
}

// Config configures an Archiver.
type Config struct {
	// Archive holds the backup location and any non-default options. New sets its Source, Group,
	// Writer and Signs.
	Archive archive.Config
	Member  Member
	State   Store
	// Cluster is the cluster ID. Name and Disk are the member's name and disk ID.
	Cluster    uint64
	Name, Disk string
	// UniqueCluster is set if the cluster ID is random. The archive then identifies the cluster by
	// the ID alone, and continues after all disks have been replaced.
	UniqueCluster bool
	// History returns the history of the member's log, or nil if it has none yet.
	History func() *history.History
	// Following reports whether the member still follows an etcd leader.
	Following func() bool
	// Rehearsal reports whether the archive must not be used. A member that joins learns this with
	// its first snapshot.
	Rehearsal func() bool
	// Home is the directory in which the member remembers its archive, or "" for no such check.
	Home  string
	Group Group
	// Logger is the member's logger, and the default of Archive.Logger.
	Logger *slog.Logger
	// TryInterval is archive.RestoreTests.Interval. Scratch configures the temporary store, whose
	// directory is used only by restore tests. New sets its logger and its cache sizes.
	TryInterval time.Duration
	Scratch     store.Options
	// ShortOfMemory ends a restore test that would exceed the budget.
	ShortOfMemory func() bool
}

// Archiver runs continuous backup on one member. A nil Archiver has no tasks and no status.
type Archiver struct {
	*archive.Recorder
	cfg   Config
	log   *slog.Logger
	disks *disks
	// origin is what the last check of the location has found, or nil.
	origin atomic.Pointer[archive.Origin]
	// writing is held by write. A stand-in can become the leader before it has stopped.
	writing sync.Mutex

	mu sync.Mutex
	// misplaced is the result of the last check of the location.
	misplaced string
}

// New returns an Archiver. It performs no I/O.
func New(cfg Config) *Archiver {
	a := cfg.Archive
	a.Source = source{cfg.Member, cfg.State}
	disks := &disks{own: cfg.Disk, members: cfg.State.Members, history: cfg.History}
	a.Signs = disks.signs
	if cfg.UniqueCluster {
		// Lost writes are reported only with signs. The empty one has the same fingerprint as none.
		a.Signs = func() []string { return []string{""} }
	}
	a.Group, a.Writer = fmt.Sprintf("%x", cfg.Cluster), cfg.Name
	a.Logger = cmp.Or(a.Logger, cfg.Logger)
	cfg.TryInterval = cmp.Or(cfg.TryInterval, archive.DefaultTestInterval)
	cfg.Scratch.Logger, cfg.Scratch.ValueCacheBytes = cfg.Logger, 1
	cfg.Scratch.BlockCacheBytes, cfg.Scratch.MemTableBytes = scratchCacheBytes, scratchCacheBytes
	cfg.Scratch.WriteBufferBytes = 2 * scratchCacheBytes
	return &Archiver{Recorder: archive.New(a), cfg: cfg, log: a.Logger, disks: disks}
}

// Start is the Archiver's supervisor.Component.
func (a *Archiver) Start(tasks *supervisor.Supervisor) {
	if a == nil {
		return
	}
	if a.cfg.Rehearsal() {
		a.cfg.Logger.Warn("ignoring --archive, because this cluster was restored as a rehearsal")
		return
	}
	if a.cfg.Following() {
		a.cfg.Logger.Warn(paused)
	}
	if a.cfg.Home != "" {
		seen := a.loadLocation()
		tasks.GoAfterCutover(func(ctx context.Context) { a.runLocationChecks(ctx, seen) })
	}
	tasks.GoAfterCutover(a.Follow)
	tasks.GoWhileLeader(a.write)
	tasks.GoAfterCutover(func(ctx context.Context) { a.cfg.Group.runStandIn(ctx, a.write) })
	tasks.BeforeStop(a.FlushBriefly)
}

// write records the archive and tests restores until ctx is done.
func (a *Archiver) write(ctx context.Context) {
	a.writing.Lock()
	defer a.writing.Unlock()
	if a.cfg.Rehearsal() {
		return
	}
	fs := a.cfg.Scratch.FS
	ctx = disk.WithMemberDir(ctx, fs, fs.PathDir(a.cfg.Scratch.Dir))
	a.RecordAndTest(ctx, a.restoreTests())
}

// IsAhead is archive.Recorder.IsAhead.
func (a *Archiver) IsAhead() bool { return a != nil && a.Recorder.IsAhead() }

// FlushBriefly makes a brief attempt to upload pending entries, if this member is recording. The
// rest is uploaded by the next leader.
func (a *Archiver) FlushBriefly() {
	if a != nil && !a.cfg.Following() {
		ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
		defer cancel()
		a.Flush(ctx)
	}
}

// CatchUp uploads the entries up to index, and reports whether waiting for that is over: they are
// archived, or archiving fails. A leader that received its data as a snapshot can continue the
// archive only from such a point.
func (a *Archiver) CatchUp(ctx context.Context, index group.Index) bool {
	if a == nil || a.cfg.Rehearsal() {
		return true
	}
	a.Flush(ctx)
	s := a.Recorder.Status()
	return s.Problem != s.Tried.Failure() || s.Recording && s.Archived.Index >= index
}

// Status returns the status of the archive as known to this member.
func (a *Archiver) Status() *monitor.BackupStatus {
	if a == nil || a.cfg.Rehearsal() {
		return nil
	}
	s := &monitor.BackupStatus{Status: a.Recorder.Status()}
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.cfg.Following():
		s.Problem = paused
	case s.Problem == s.Tried.Failure() && a.misplaced != "":
		s.Problem = a.misplaced
	}
	return s
}

// View is Status in the form that clients and peers receive.
func (a *Archiver) View() *memberspb.Archive {
	s := a.Status()
	if s == nil {
		return nil
	}
	return &memberspb.Archive{
		Writes: s.Recording, To: s.Latest().Time, LagSeconds: s.Lag.Seconds(),
		Tried: s.Tried.On, Problem: s.Problem, Unread: !s.HasRead,
	}
}

// source adapts a member to archive.Source, using the revision as the label.
type source struct {
	Member
	state Store
}

var _ archive.Source = source{}

func (s source) Applied() (group.Index, uint64) {
	index, revision := s.state.Applied()
	return index, uint64(revision)
}

func (s source) View() (group.View, uint64, error) {
	view, err := s.state.Export()
	if err != nil {
		return nil, 0, err
	}
	revision, err := view.Revision()
	if err != nil {
		return nil, 0, errors.Join(fmt.Errorf("failed to read the snapshot's revision: %w", err),
			view.Close())
	}
	return view, uint64(revision), nil
}
