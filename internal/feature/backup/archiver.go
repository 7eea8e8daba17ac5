package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/member"
	"github.com/kvorum/kvorum/internal/member/local"
	"github.com/kvorum/kvorum/internal/member/monitor"
	"github.com/kvorum/kvorum/internal/member/supervisor"
	"github.com/kvorum/kvorum/internal/storage/historyindex"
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

// Config holds the settings that an Archiver derives from those of its member.
type Config struct {
	Archive archive.Config
	// Disk is the member's disk ID.
	Disk string
	// Home is the directory in which the member remembers its archive, or "" for no such check.
	Home  string
	Group Group
	// TryInterval is archive.RestoreTests.Interval. Scratch configures the temporary store, whose
	// directory is used only by restore tests.
	TryInterval time.Duration
	Scratch     store.Options
	Index       historyindex.Limits
}

// Archiver runs continuous backup on one member. A nil Archiver has no status.
type Archiver struct {
	*archive.Recorder
	member *member.Assembly
	cfg    Config
	log    *slog.Logger
	disks  *disks
	// origin is what the last check of the location has found, or nil.
	origin atomic.Pointer[archive.Origin]
	// writing is held by write. A stand-in can become the leader before it has stopped.
	writing sync.Mutex
	// indexReads and replays limit the reads of the past. replaying is held by the current replay.
	indexReads, replays *clientSlots
	replaying           chan struct{}
	// compactedAt is when this member last applied a compaction that can be indexed, or nil.
	compactedAt atomic.Pointer[time.Time]
	// keptCompactions counts the compactions that wait for the index or are being added to it.
	keptCompactions atomic.Int32

	mu sync.Mutex
	// misplaced is the result of the last check of the location.
	misplaced string
	// isWriting is set during write. unindexed is the queue of runIndexer, or nil.
	isWriting bool
	unindexed chan unindexed
}

// Start is the Archiver's supervisor.Component.
func (a *Archiver) Start(tasks *supervisor.Supervisor) {
	if a.member.Rehearsal() {
		a.member.Local.Logger.Warn(
			"ignoring --archive, because this cluster was restored as a rehearsal")
		return
	}
	if a.isFollowing() {
		a.member.Local.Logger.Warn(paused)
	}
	if a.cfg.Home != "" {
		seen := a.loadLocation()
		tasks.GoAfterCutover(func(ctx context.Context) { a.runLocationChecks(ctx, seen) })
	}
	tasks.GoAfterCutover(a.Follow)
	tasks.GoAfterCutover(a.runIndexer)
	tasks.GoWhileLeader(a.write)
	tasks.GoAfterCutover(func(ctx context.Context) { a.cfg.Group.runStandIn(ctx, a.write) })
	tasks.BeforeStop(a.FlushBriefly)
	tasks.BeforeStop(a.finishIndex)
}

// write records the archive and tests restores until ctx is done.
func (a *Archiver) write(ctx context.Context) {
	a.writing.Lock()
	defer a.writing.Unlock()
	if a.member.Rehearsal() { // a member that joins learns this with its first snapshot
		return
	}
	a.setWriting(true)
	defer a.setWriting(false)
	a.RecordAndTest(a.withMemberDir(ctx), a.restoreTests())
}

func (a *Archiver) setWriting(isWriting bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.isWriting = isWriting
}

// withMemberDir returns a context in which an archive on the member's disk leaves space for it.
func (a *Archiver) withMemberDir(ctx context.Context) context.Context {
	fs := a.cfg.Scratch.FS
	return disk.WithMemberDir(ctx, fs, fs.PathDir(a.cfg.Scratch.Dir))
}

// isFollowing reports whether the member still follows an etcd leader.
func (a *Archiver) isFollowing() bool { return a.member.Local.Etcd() != nil }

// IsAhead is archive.Recorder.IsAhead.
func (a *Archiver) IsAhead() bool { return a != nil && a.Recorder.IsAhead() }

// FlushBriefly makes a brief attempt to upload pending entries, if this member is recording. The
// rest is uploaded by the next leader.
func (a *Archiver) FlushBriefly() {
	if a != nil && !a.isFollowing() {
		ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
		defer cancel()
		a.Flush(ctx)
	}
}

// CatchUp uploads the entries up to index, and reports whether waiting for that is over: they are
// archived, or archiving fails. A leader that received its data as a snapshot can continue the
// archive only from such a point.
func (a *Archiver) CatchUp(ctx context.Context, index group.Index) bool {
	if a == nil || a.member.Rehearsal() {
		return true
	}
	a.Flush(ctx)
	s := a.Recorder.Status()
	return s.Problem != s.Tried.Failure() || s.Recording && s.Archived.Index >= index
}

// Status returns the status of the archive as known to this member.
func (a *Archiver) Status() *monitor.BackupStatus {
	if a == nil || a.member.Rehearsal() {
		return nil
	}
	s := &monitor.BackupStatus{Status: a.Recorder.Status()}
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.isFollowing():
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
	*local.Member
	state *store.Store
}

// Read also waits for the clock, because a recorder begins with a read and then takes a mark.
func (s source) Read(ctx context.Context) (group.Index, error) {
	index, err := s.Member.Read(ctx)
	if err != nil {
		return 0, err
	}
	return index, s.AwaitClock(ctx)
}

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
