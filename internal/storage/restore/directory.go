package restore

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/durable"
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
	// Revision is that of the database. The Raft log usually holds later ones.
	Revision int64
}

var _ Source = Directory{}

// String implements Source.
func (d Directory) String() string { return d.Path }

// Describe implements Source.
func (d Directory) Describe(context.Context) (Extent, error) {
	return Extent{Revision: d.Revision}, nil
}

// Load implements Source. It applies the entire Raft log to a copy. That includes entries that are
// not known to be committed, because any of them may have been acknowledged.
func (d Directory) Load(ctx context.Context, opts store.Options, _ bool) (*Loaded, error) {
	fs := opts.FS
	scratch := fs.PathJoin(fs.PathDir(opts.Dir), datadir.RecoveryScratch)
	defer func() { _ = fs.RemoveAll(scratch) }() // otherwise the next recovery deletes it
	if err := errors.Join(fs.RemoveAll(scratch), fs.RemoveAll(opts.Dir)); err != nil {
		return nil, err
	}
	if err := datadir.Copy(fs, d.Path, scratch); err != nil {
		return nil, err
	}
	if err := durable.Rename(fs, datadir.StatePath(fs, scratch), opts.Dir); err != nil {
		return nil, err
	}
	source, err := openStopped(opts, scratch)
	if err != nil {
		return nil, err
	}
	l := &Loaded{Store: source.store, Cluster: source.id.Cluster}
	replay := core.NewReplay(source.store)
	last, err := source.log.LastIndex()
	l.Highest = Highest{Index: group.Index(last), Term: source.term()}
	for err == nil && uint64(replay.Position().Index) < last {
		var entries []*raftpb.Entry
		entries, err = source.log.Entries(uint64(replay.Position().Index)+1, last+1, replayBytes)
		if err == nil {
			err = errors.Join(replay.Replay(entries), context.Cause(ctx))
		}
	}
	if err = errors.Join(err, source.log.Close()); err != nil {
		return nil, errors.Join(fmt.Errorf("failed to replay the Raft log: %w", err),
			source.store.Close())
	}
	return l, nil
}

// stopped is the database and the Raft log of a member that is not running.
type stopped struct {
	id    datadir.Identity
	store *store.Store
	log   *raftlog.Log
}

// openStopped opens the database in opts.Dir with the Raft log of a data directory, and completes
// the installation of a snapshot if one was interrupted.
func openStopped(opts store.Options, dir string) (m stopped, err error) {
	if m.id, err = datadir.ReadIdentity(opts.FS, dir); err != nil {
		return m, err
	}
	if m.store, err = store.Open(opts); err != nil {
		return m, err
	}
	m.log, err = raftlog.Open(raftlog.Options{
		FS: opts.FS, Dir: m.id.LogPath(opts.FS, dir),
		Identity: raftlog.Identity{Cluster: m.id.Cluster, Member: m.id.Member},
	})
	if err != nil {
		return m, errors.Join(err, m.store.Close())
	}
	if _, err := core.NewApplier(m.id.Member, m.log, m.store); err != nil {
		return m, errors.Join(err, m.close())
	}
	return m, nil
}

func (m stopped) term() group.Term { return group.Term(m.log.HardState().GetTerm()) }

func (m stopped) close() error { return errors.Join(m.log.Close(), m.store.Close()) }
