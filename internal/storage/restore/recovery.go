package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica/archive"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// replayBytes limits the size of each read from the Raft log.
const replayBytes = 4 << 20

// Recovery makes a stopped member the only member of its cluster, after a loss of quorum.
//
// It builds the new state in a temporary directory, and installs it in the member like a snapshot
// from a leader. The snapshot record in the Raft log is therefore the commit point: after a crash,
// the member has either its old data or the recovered data. The member and the cluster keep their
// IDs, and a new lineage ID shuts out the former members if they return.
type Recovery struct {
	FS vfs.FS
	// DataDir is the member's data directory.
	DataDir string
	// The data comes from Archive if that is set, and otherwise from the data directory SourceDir,
	// which is DataDir or belongs to another stopped member. The caller must lock the latter.
	Archive   archive.Store
	SourceDir string
	// These are the highest index, term and revision that any source has shown.
	HighestIndex    group.Index
	HighestTerm     group.Term
	HighestRevision int64
	// Lineage is a random ID, and Stamp a unique suffix for the copy of the old data.
	Lineage, Stamp string
	// Fatal is called if the disk fails; see store.Options.
	Fatal func(error)
	// Fence is called with Recovered.Witness before the commit point, after which the data
	// directory no longer names the witness. An error ends the recovery.
	Fence func(*store.WitnessSetting) error
	// Step is called when a step begins, and Progress while the archive is read.
	Step     func(description string)
	Progress archive.Progress
}

// Recovered describes a completed Recovery.
type Recovered struct {
	// Revision is the last recovered revision, and the cluster resumes at NewRevision.
	Revision, NewRevision int64
	Keys                  int
	// Kept is a data directory with the member's previous data.
	Kept string
	// Witness is the witness of the old cluster, or nil. The recovered cluster has none.
	Witness *store.WitnessSetting
}

// Run performs the recovery.
func (r Recovery) Run(ctx context.Context) (done Recovered, err error) {
	dir, err := datadir.Open(r.FS, r.DataDir)
	if err != nil {
		return done, err
	}
	home := datadir.Home(r.FS, r.DataDir)
	scratch := r.FS.PathJoin(home, datadir.RecoveryScratch)
	done.Kept = r.FS.PathJoin(home, datadir.RecoveryCopyPrefix+r.Stamp)
	defer func() {
		dir.RestoreOwner(done.Kept)
		err = errors.Join(err, r.FS.RemoveAll(scratch), dir.Close())
	}()
	id, err := dir.Read()
	if err != nil {
		return done, err
	}
	dir.SetLogDir(id.LogDir)
	if err := dir.RemoveRecoveryLeftovers(); err != nil {
		return done, err
	}
	r.Step("copying the current data to " + done.Kept)
	if err := datadir.Copy(r.FS, r.DataDir, done.Kept); err != nil {
		return done, err
	}
	// The source may be DataDir, whose files change in the background once its database is open.
	if r.Archive == nil {
		if err := datadir.Copy(r.FS, r.SourceDir, scratch); err != nil {
			return done, err
		}
	}
	member, err := r.open(r.DataDir)
	if err != nil {
		return done, err
	}
	defer func() { err = errors.Join(err, member.close()) }()
	self, known := member.store.MemberTable().Lookup(id.Member)
	if !known {
		return done, fmt.Errorf("member %s is not in its own member list: run the recovery on "+
			"another surviving member", id.Member)
	}
	self = store.Member{
		ID: self.ID, Name: id.Name, PeerURLs: self.PeerURLs, ClientURLs: self.ClientURLs,
		Disk: id.Disk,
	}
	// The index jumps as the revision does, so that the archive cannot mistake the new Raft log for
	// a continuation of the old one.
	index := r.HighestIndex + RevisionBump
	pos := group.Position{
		Index: index, ConfigIndex: index,
		Term:   max(r.HighestTerm, group.Term(member.log.HardState().GetTerm())) + 1,
		Config: group.Configuration{Voters: []group.MemberID{self.ID}},
	}
	if err := r.build(ctx, scratch, pos, self, &done); err != nil {
		return done, err
	}
	if err := ctx.Err(); err != nil {
		return done, err
	}
	if err := r.Fence(done.Witness); err != nil {
		return done, errors.Join(err, r.FS.RemoveAll(done.Kept)) // the original is unchanged
	}
	r.Step("installing the recovered data")
	return done, member.install(r.options(datadir.StatePath(r.FS, scratch)), pos)
}

func (r Recovery) options(dir string) store.Options {
	return store.Options{
		FS: r.FS, Dir: dir, Fatal: r.Fatal, Logger: slog.New(slog.DiscardHandler),
		StageSyncBytes: syncBytes, ValueCacheBytes: 1,
	}
}

// build creates the recovered database in the data directory scratch.
func (r Recovery) build(
	ctx context.Context, scratch string, pos group.Position, self store.Member, done *Recovered,
) error {
	load := r.loadDirectory
	if r.Archive != nil {
		load = r.loadArchive
	}
	state, err := load(ctx, scratch)
	if err != nil {
		return err
	}
	done.Revision, done.Keys = state.Revision(), state.Keys()
	done.Witness = state.MemberTable().Witness
	done.NewRevision = max(done.Revision, r.HighestRevision) + RevisionBump
	err = state.ResetAsRecovered(pos, self, done.NewRevision-done.Revision, r.Lineage)
	return errors.Join(err, state.Close())
}

func (r Recovery) loadArchive(ctx context.Context, scratch string) (*store.Store, error) {
	r.Step("restoring from " + r.Archive.String())
	opts := r.options(datadir.StatePath(r.FS, scratch))
	state := NewState(opts)
	_, err := archive.RestoreAround(r.Archive, func(from archive.Store) (*archive.Restored, error) {
		err := errors.Join(state.Close(), r.FS.RemoveAll(scratch), r.FS.MkdirAll(scratch, 0o700))
		if state = NewState(opts); err != nil {
			return nil, err
		}
		return archive.Restore(ctx, from, archive.Point{}, state, r.Progress)
	})
	if err != nil {
		return nil, errors.Join(err, state.Close())
	}
	return state.store, nil
}

// loadDirectory applies the source's entire Raft log to its copy in scratch. That includes
// entries that are not known to be committed, because any of them may have been acknowledged.
func (r Recovery) loadDirectory(ctx context.Context, scratch string) (*store.Store, error) {
	r.Step("replaying the Raft log of " + r.SourceDir)
	source, err := r.open(scratch)
	if err != nil {
		return nil, err
	}
	replay := core.NewReplay(source.store)
	last, err := source.log.LastIndex()
	for err == nil && uint64(replay.Position().Index) < last {
		var entries []*raftpb.Entry
		entries, err = source.log.Entries(uint64(replay.Position().Index)+1, last+1, replayBytes)
		if err == nil {
			err = errors.Join(replay.Replay(entries), ctx.Err())
		}
	}
	if err = errors.Join(err, source.log.Close()); err != nil {
		return nil, errors.Join(fmt.Errorf("failed to replay the Raft log: %w", err),
			source.store.Close())
	}
	return source.store, nil
}

// stopped is the database and the Raft log of a member that is not running.
type stopped struct {
	store *store.Store
	log   *raftlog.Log
}

// open opens a data directory, and completes the installation of a snapshot if one was interrupted.
func (r Recovery) open(dir string) (m stopped, err error) {
	id, err := datadir.ReadIdentity(r.FS, dir)
	if err != nil {
		return m, err
	}
	if m.store, err = store.Open(r.options(datadir.StatePath(r.FS, dir))); err != nil {
		return m, err
	}
	m.log, err = raftlog.Open(raftlog.Options{
		FS: r.FS, Dir: id.LogPath(r.FS, dir),
		Identity: raftlog.Identity{Cluster: id.Cluster, Member: id.Member},
	})
	if err != nil {
		return m, errors.Join(err, m.store.Close())
	}
	if _, err := core.NewApplier(id.Member, m.log, m.store); err != nil {
		return m, errors.Join(err, m.close())
	}
	return m, nil
}

func (m stopped) close() error { return errors.Join(m.log.Close(), m.store.Close()) }

// install replaces the member's data with the database in from, which is at pos.
func (m stopped) install(from store.Options, pos group.Position) (err error) {
	source, err := store.Open(from)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, source.Close()) }()
	view, err := source.View()
	if err != nil {
		return err
	}
	reader, writer := io.Pipe()
	written := make(chan struct{})
	go func() {
		defer close(written)
		_, err := view.WriteTo(writer)
		writer.CloseWithError(err)
	}()
	err = m.store.Stage(pos, reader)
	_ = reader.Close() // unblocks the writer
	<-written
	if err = errors.Join(err, view.Close()); err != nil {
		return err
	}
	if err := m.log.Append(raftlog.Batch{
		HardState: &raftpb.HardState{Term: new(uint64(pos.Term)), Commit: new(uint64(pos.Index))},
		Snapshot:  &raftlog.Snapshot{Index: pos.Index, Term: pos.Term}, Sync: true,
	}); err != nil {
		return err
	}
	return m.store.Install(pos)
}
