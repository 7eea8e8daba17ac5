package restore

import (
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/disk"
	"github.com/kvorum/kvorum/replica/core"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// replayBytes limits the size of each read from the Raft log.
const replayBytes = 4 << 20

// Directory is the Source for the data directory of a stopped member. The caller must lock it, and
// must not have opened its database.
type Directory struct {
	Path string
	// LogDir is the member's --wal-dir, in case the Raft log has moved or the identity is lost.
	LogDir string
	// Revision is that of the database. The Raft log usually holds later ones.
	Revision int64
}

// String implements Source.
func (d Directory) String() string { return d.Path }

// Describe implements Source.
func (d Directory) Describe(context.Context) (Extent, error) {
	return Extent{Revision: d.Revision}, nil
}

// Load implements Source. It applies the entire Raft log to a copy. That includes entries that are
// not known to be committed, because any of them may have been acknowledged.
func (d Directory) Load(ctx context.Context, opts store.Options) (*Loaded, error) {
	fs := opts.FS
	scratch := fs.PathJoin(fs.PathDir(opts.Dir), datadir.RecoveryScratch)
	defer func() { _ = fs.RemoveAll(scratch) }() // or the next recovery deletes it
	id, err := datadir.ReadIdentity(fs, d.Path)
	if err = errors.Join(err, fs.RemoveAll(scratch), fs.RemoveAll(opts.Dir)); err == nil {
		err = datadir.Copy(fs, d.Path, d.LogDir, scratch)
	}
	if err == nil {
		err = disk.Rename(fs, datadir.StatePath(fs, scratch), opts.Dir)
	}
	if err != nil {
		return nil, err
	}
	id.LogDir = "" // the copy contains its Raft log
	source, err := openStopped(opts, scratch, id)
	if err != nil {
		return nil, err
	}
	l := &Loaded{Store: source.store, Cluster: id.Cluster,
		Extent: Extent{Highest: source.highest()}}
	if err := errors.Join(source.replay(ctx), source.log.Close()); err != nil {
		return nil, errors.Join(err, source.store.Close())
	}
	return l, nil
}

// stopped is the database and the Raft log of a member that is not running.
type stopped struct {
	store *store.Store
	log   *raftlog.Log // nil if it is corrupt
}

// openStopped opens the database in opts.Dir with the Raft log of a data directory, and completes
// the installation of a snapshot if one was interrupted.
func openStopped(opts store.Options, dir string, id datadir.Identity) (m stopped, err error) {
	if m.store, err = store.Open(opts); err != nil {
		return m, err
	}
	if m.log, err = raftlog.Open(logOptions(opts.FS, dir, id)); err != nil {
		return m, errors.Join(err, m.store.Close())
	}
	if _, err := core.NewApplier(id.Member, m.log, m.store); err != nil {
		return m, errors.Join(err, m.close())
	}
	return m, nil
}

func logOptions(fs vfs.FS, dir string, id datadir.Identity) raftlog.Options {
	owner := raftlog.Identity{Cluster: id.Cluster, Member: id.Member}
	return raftlog.Options{FS: fs, Dir: id.LogPath(fs, dir), Identity: owner}
}

// replay applies the rest of the Raft log to the database.
func (m stopped) replay(ctx context.Context) error {
	replay, last := core.NewReplay(m.store), m.highest().Index
	for at := replay.Position().Index; at < last; at = replay.Position().Index {
		entries, err := m.log.Entries(uint64(at)+1, uint64(last)+1, replayBytes)
		if err == nil {
			err = errors.Join(replay.Replay(entries), context.Cause(ctx))
		}
		if err != nil {
			return fmt.Errorf("failed to replay the Raft log: %w", err)
		}
	}
	return nil
}

func (m stopped) highest() Highest {
	last, _ := m.log.LastIndex() // never fails
	return Highest{Index: group.Index(last), Term: m.term()}
}

// maxLostTerms exceeds the number of elections that only a corrupt Raft log knows of.
const maxLostTerms = 1_000_000

// term returns a term that the member has not exceeded.
func (m stopped) term() group.Term {
	if m.log == nil {
		return m.store.Position().Term + maxLostTerms
	}
	return group.Term(m.log.HardState().GetTerm())
}

func (m stopped) close() error {
	if m.log == nil {
		return m.store.Close()
	}
	return errors.Join(m.log.Close(), m.store.Close())
}
