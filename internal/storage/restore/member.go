package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// RevisionBump is the minimum amount by which a restore increases the revision. It exceeds the
// number of revisions that the old cluster can have used since the restore point, so that clients
// never see one revision with two meanings.
const RevisionBump = 1_000_000_000

// syncBytes is the number of bytes after which restored data is written back to disk. It can be
// large, because no Raft log uses the disk yet.
const syncBytes = 4 << 20

// Member describes a member of a new cluster whose data directory is to be restored.
type Member struct {
	FS vfs.FS
	// DataDir must be empty or not exist.
	DataDir string
	// Name selects this member from Members. Position is the initial Raft position of the new
	// cluster.
	Name     string
	Members  []store.Member
	Position group.Position
	// Store holds options for the store. Restore overrides FS, Dir and Logger.
	Store store.Options
	// SegmentBytes is the size of a Raft log segment. 0 selects the default of package replica.
	SegmentBytes int64
	// KeepRevisions disables the revision bump, which preserves the history.
	KeepRevisions bool
	// Highest is a revision that clients may have seen, but that the archive does not record.
	Highest uint64
	Logger  *slog.Logger
	// Fence, if set, is called with Result.Witness before the directory appears. An error ends the
	// restore.
	Fence func(*store.WitnessSetting) error
}

// Result describes a completed restore.
type Result struct {
	*archive.Restored
	// Revision is the restored revision, and NewRevision is the initial revision of the new
	// cluster.
	Revision, NewRevision int64
	Keys                  int
	Cluster               uint64
	Member                group.MemberID
	// Witness is the witness of the old cluster, or nil. The new cluster has none.
	Witness *store.WitnessSetting
}

// Restore creates the data directory with the data as of point p. The directory appears only when
// it is complete and durable. The remains of an interrupted restore are replaced by the next one.
func (m Member) Restore(
	ctx context.Context, from archive.Store, p archive.Point, progress archive.Progress,
) (*Result, error) {
	result := &Result{Cluster: membership.ClusterID(m.Members)}
	for _, row := range m.Members {
		if row.Name == m.Name {
			result.Member = row.ID
		}
	}
	err := datadir.Make(m.FS, m.DataDir, func(dir *datadir.Dir) error {
		id := datadir.Identity{Cluster: result.Cluster, Member: result.Member, Name: m.Name}
		if err := dir.Write(id); err != nil { // not Complete yet, so a start would discard it
			return err
		}
		if err := m.restoreDatabase(ctx, dir, from, p, progress, result); err != nil {
			return err
		}
		log, err := raftlog.Create(raftlog.Options{
			FS: m.FS, Dir: dir.LogPath(), Logger: m.Logger,
			Identity:         raftlog.Identity{Cluster: id.Cluster, Member: id.Member},
			SegmentSizeBytes: cmp.Or(m.SegmentBytes, replica.DefaultSegmentBytes),
			// Derive the boot number from the time, so that the archive can distinguish the new
			// cluster's entries from the old cluster's; see package archive.
			FirstBoot: raftlog.JoinBoot(time.Now()),
		}, raftlog.Snapshot{Index: m.Position.Index, Term: m.Position.Term})
		if err == nil {
			err = log.Close()
		}
		if err != nil {
			return fmt.Errorf("failed to create the Raft log: %w", err)
		}
		if m.Fence != nil {
			if err := m.Fence(result.Witness); err != nil {
				return err
			}
		}
		id.Complete = true
		return dir.Write(id)
	})
	if err != nil {
		return nil, err
	}
	return result, nil
}

// revisionBump returns the amount to add to the restored revision. highest is the highest revision
// in the archive, which may come from a previously restored cluster whose clients have seen it.
// Members of a multi-member cluster are restored separately and need the same result, although the
// archive may change in between, so they always use RevisionBump.
func (m Member) revisionBump(from int64, highest uint64) int64 {
	switch {
	case m.KeepRevisions:
		return 0
	case len(m.Members) > 1:
		return RevisionBump
	}
	used := max(int64(min(highest, math.MaxInt64/2))-from, 0)
	return ((used+RevisionBump/2)/RevisionBump + 1) * RevisionBump
}

// restoreDatabase restores the database and resets it for the new cluster.
func (m Member) restoreDatabase(
	ctx context.Context, dir *datadir.Dir, from archive.Store, p archive.Point,
	progress archive.Progress, result *Result,
) error {
	opts := m.Store
	opts.FS, opts.Dir, opts.Logger = m.FS, dir.StatePath(), m.Logger
	opts.StageSyncBytes, opts.ValueCacheBytes = syncBytes, 1 // no reads, so no value cache
	state, err := m.replayArchive(ctx, dir, opts, from, p, progress, result)
	if err == nil {
		err = state.checkPoint(p)
	}
	if err == nil {
		result.Revision, result.Keys = state.store.Revision(), state.store.Keys()
		result.Witness = state.store.MemberTable().Witness
		bump := m.revisionBump(result.Revision, max(result.Highest, m.Highest))
		result.NewRevision = result.Revision + bump
		err = state.store.ResetAsNewCluster(m.Position, m.Members, bump)
	}
	return errors.Join(err, state.Close())
}

// replayArchive rebuilds the store from the archive. If a base snapshot is unusable, it falls back
// to an earlier one and replays the log from there.
func (m Member) replayArchive(
	ctx context.Context, dir *datadir.Dir, opts store.Options, from archive.Store,
	p archive.Point, progress archive.Progress, result *Result,
) (state *State, err error) {
	restore := func(from archive.Store) (*archive.Restored, error) {
		if failed := state; failed != nil {
			state = NewState(opts) // a placeholder that the caller can close
			if err := errors.Join(failed.Close(), dir.Reset()); err != nil {
				return nil, err
			}
		}
		var into archive.State
		if m.KeepRevisions { // the history is kept, and its size needs a full index
			state = NewState(opts)
			into = state
		} else {
			lean := NewLeanState(opts)
			state, into = lean.State, lean
		}
		return archive.Restore(ctx, from, p, into, progress)
	}
	result.Restored, err = archive.RestoreAround(from, restore)
	return state, err
}
