package migration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/feature/migration/etcddir"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/replica"
)

// This file moves whole databases between the store, etcd's files and the peers.

const (
	// DefaultCheckpointBytes is the minimum growth of the WAL between two checkpoints.
	DefaultCheckpointBytes = 64 << 20
	// recordBytes is the approximate size in the WAL of an entry without data and of a hard state.
	recordBytes = 80
	// overdueBytes exceeds every checkpoint interval.
	overdueBytes = 1 << 42
	// maxMaintenanceBytes is the size above which an entry is not checked for a compaction or an
	// alarm. It allows for a long user name.
	maxMaintenanceBytes = 512
	// catchUpEntries is the number of entries that are kept before a checkpoint, as in etcd.
	catchUpEntries = 5000
)

// checkpoints decides when etcd's database is rewritten.
type checkpoints struct {
	// walBytes is the size of the applied entries since the last checkpoint or snapshot.
	walBytes atomic.Int64
	// quotaWALBytes, if positive, is the value of walBytes from which etcd could exceed its quota
	// after a rollback, although a checkpoint would free space.
	quotaWALBytes atomic.Int64
	due           chan struct{}
	// requests carries a channel for the result of a checkpoint that is required at once.
	requests chan chan<- error
}

// neededForQuota reports whether a rollback requires a checkpoint.
func (c *checkpoints) neededForQuota() bool {
	limit := c.quotaWALBytes.Load()
	return limit > 0 && c.walBytes.Load() >= limit
}

// noteApplied counts applied entries, and requests a checkpoint if one is due. A checkpoint writes
// the whole database, so the interval grows with the data.
func (m *Follower) noteApplied(entries []*raftpb.Entry) {
	var size int64
	for _, e := range entries {
		size += int64(len(e.GetData())) + recordBytes
	}
	// --force-new-cluster requires a database that lists this member.
	if slices.ContainsFunc(entries, m.addsSelf) {
		size += overdueBytes
	}
	m.noteMaintenance(entries)
	if m.checkpoints.walBytes.Add(size) >= m.checkpointBytes() || m.checkpoints.neededForQuota() {
		wait.Signal(m.checkpoints.due)
	}
}

// noteMaintenance sets quotaWALBytes if the entries free space. etcd counts the size of its
// database file, which replaying the WAL can only increase.
func (m *Follower) noteMaintenance(entries []*raftpb.Entry) {
	limit := &m.checkpoints.quotaWALBytes
	for _, e := range entries {
		if e.GetType() != raftpb.EntryNormal || len(e.GetData()) > maxMaintenanceBytes {
			continue
		}
		req, _ := etcddir.DecodeRequest(e) // the applier reports the error
		if a := req.GetAlarm(); a.GetAction() == pb.AlarmRequest_DEACTIVATE &&
			a.GetAlarm() == pb.AlarmType_NOSPACE {
			limit.Store(1)
		}
		if req.GetCompaction() == nil || m.cfg.QuotaBytes <= 0 || limit.Load() > 0 {
			continue
		}
		fs, free := m.cfg.Target.FS, int64(0)
		if file, err := fs.Stat(datadir.DatabasePath(fs, m.cfg.Target.DataDir)); err == nil {
			free = m.cfg.QuotaBytes/4*3 - file.Size()
		}
		limit.Store(max(free/2, 1)) // pages can be half empty
	}
}

// Defragment rewrites etcd's database, so that it holds no compacted revisions and no free pages.
// It returns ErrCutOver if the member no longer has that database.
func (m *Follower) Defragment(ctx context.Context) error {
	result := make(chan error, 1)
	for requests := m.checkpoints.requests; ; {
		select {
		case requests <- result:
			requests = nil
		case err := <-result:
			if err == nil || m.ctx.Err() == nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-m.done:
			return m.stopCause()
		}
	}
}

// addsSelf reports whether an entry adds this member to a running cluster, or promotes it. The
// entries that bootstrap a cluster have term 1.
func (m *Follower) addsSelf(e *raftpb.Entry) bool {
	if e.GetType() == raftpb.EntryNormal || e.GetTerm() == 1 {
		return false
	}
	c, err := etcddir.DecodeChange(e)
	return err == nil && c.ID == uint64(m.cfg.ID) &&
		(c.Kind == raftpb.ConfChangeAddNode || c.Kind == raftpb.ConfChangeAddLearnerNode)
}

func (m *Follower) checkpointBytes() int64 {
	if m.cfg.CheckpointBytes != 0 {
		return m.cfg.CheckpointBytes
	}
	return max(DefaultCheckpointBytes, m.cfg.Store.LogicalBytes())
}

// runCheckpoints writes checkpoints until the member stops. next and applied are the first and
// last entries that were applied before the start and are not covered by a checkpoint.
func (m *Follower) runCheckpoints(next, applied uint64) {
	for next <= applied && m.ctx.Err() == nil {
		entries, err := m.wal.Entries(next, applied+1, maxAppendBytes)
		if err != nil {
			break // a snapshot has replaced them
		}
		m.noteApplied(entries)
		next += uint64(len(entries))
	}
	for {
		var result chan<- error
		select {
		case <-m.checkpoints.due:
		case result = <-m.checkpoints.requests:
		case <-m.ctx.Done():
			return
		}
		limit, needed := m.checkpointBytes(), m.checkpoints.neededForQuota()
		if result == nil && !needed && m.checkpoints.walBytes.Load() < limit {
			continue
		}
		m.checkpoints.walBytes.Store(0)
		m.checkpoints.quotaWALBytes.Store(0)
		err := m.checkpoint()
		if result != nil {
			result <- err
		}
		if err != nil && m.ctx.Err() == nil {
			m.checkpoints.walBytes.Store(limit - limit/8)
			m.cfg.Target.Logger.Error("failed to update etcd's database; its WAL keeps growing "+
				"until a retry succeeds", "error", err)
		}
	}
}

// checkpoint replaces etcd's database with the state of the store, and deletes old WAL files.
func (m *Follower) checkpoint() error {
	began := time.Now()
	if err := m.cfg.Store.AwaitPruning(m.ctx); err != nil { // to omit compacted revisions
		return err
	}
	return m.withState(func(state etcdsnap.State) error {
		// A store that is behind the remaining WAL after a crash would have to be rebuilt.
		if err := m.Flush(m.ctx); err != nil {
			return err
		}
		if err := m.wal.WriteCheckpoint(state); err != nil {
			return err
		}
		index := state.ConsistentIndex
		keep := index - min(index, catchUpEntries)
		if err := errors.Join(m.recordDatabase(), m.wal.Purge(keep)); err != nil {
			return err
		}
		m.cfg.Target.Logger.Info("updated etcd's database", "index", index,
			"took", time.Since(began).String())
		return nil
	})
}

// withState calls use with a consistent view of the store in etcd's format.
func (m *Follower) withState(use func(etcdsnap.State) error) error {
	s := m.cfg.Store
	m.applying.Lock()
	if err := m.v2Err.Load(); err != nil {
		m.applying.Unlock()
		return *err
	}
	view, err := s.Export()
	version, decided := s.ClusterVersion()
	removed, downgrade := s.MemberTable().RemovedIDs(), s.Downgrade()
	m.applying.Unlock()
	if err != nil {
		return err
	}
	state := restore.SnapshotState(m.ctx, view, "", "")
	if state.DowngradeTarget = downgrade.Target; decided {
		state.ClusterVersion = version.String()
	}
	for _, id := range removed {
		state.Removed = append(state.Removed, uint64(id))
	}
	return errors.Join(use(state), view.Close())
}

// withSnapshot calls use with a Raft snapshot of the store and a reader for its database.
func (m *Follower) withSnapshot(use func(*raftpb.Snapshot, io.Reader) error) error {
	return m.withState(func(state etcdsnap.State) error {
		state, err := m.wal.ForEtcd(state)
		if err != nil {
			return err
		}
		db, err := etcdsnap.Prepare(state)
		if err != nil {
			return err
		}
		r, w := io.Pipe()
		written := make(chan struct{})
		go func() {
			defer close(written)
			_, err := db.WriteTo(w)
			_ = w.CloseWithError(err)
		}()
		err = use(etcddir.RaftSnapshot(state), r)
		_ = r.Close()
		<-written
		return err
	})
}

// ForEtcd adds to a state of the store what only etcd's database holds; see etcddir.Writer.ForEtcd.
func (m *Follower) ForEtcd(state etcdsnap.State) (etcdsnap.State, error) {
	return m.wal.ForEtcd(state)
}

// recordDatabase records in the identity that the store matches etcd's current database file.
func (m *Follower) recordDatabase() error {
	return m.updateIdentity(func(e *datadir.Etcd) (err error) {
		e.Database, err = etcddir.LastTxID(m.cfg.Target.FS, m.cfg.Target.DataDir)
		return err
	})
}

// restartLog replaces the WAL's entries with a snapshot of the store.
func (m *Follower) restartLog() error {
	return m.withSnapshot(func(snapshot *raftpb.Snapshot, db io.Reader) error {
		meta, hard := snapshot.GetMetadata(), m.wal.HardState()
		if hard.Commit = new(meta.GetIndex()); hard.GetTerm() < meta.GetTerm() {
			hard.Term, hard.Vote = new(meta.GetTerm()), nil
		}
		if err := m.wal.ReceiveSnapshot(meta.GetIndex(), db); err != nil {
			return err
		}
		if err := m.wal.InstallSnapshot(snapshot, hard); err != nil {
			return err
		}
		return m.recordDatabase()
	})
}

// sendSnapshot sends the current state in place of the snapshot in msg.
func (m *Follower) sendSnapshot(msg *raftpb.Message) {
	m.sending.Lock()
	defer m.sending.Unlock()
	msg = proto.CloneOf(msg)
	status := raft.SnapshotFinish
	log := m.cfg.Target.Logger.With("to", fmt.Sprintf("%x", msg.GetTo()))
	if err := m.withSnapshot(func(snapshot *raftpb.Snapshot, db io.Reader) error {
		msg.Snapshot = snapshot
		return m.transport.SendSnapshot(m.ctx, msg, db)
	}); err != nil {
		status = raft.SnapshotFailure
		log.Warn("failed to send a snapshot", "error", err)
	} else {
		log.Info("sent a snapshot", "index", msg.GetSnapshot().GetMetadata().GetIndex())
	}
	_ = m.post(m.ctx, func(c *followerCore) { c.node.ReportSnapshot(msg.GetTo(), status) })
}

// receiveSnapshot stores the database of a snapshot next to etcd's database.
func (m *Follower) receiveSnapshot(msg *raftpb.Message, db io.Reader) error {
	m.receiving.Lock()
	defer m.receiving.Unlock()
	if m.ctx.Err() != nil {
		return replica.ErrStopped
	}
	index := msg.GetSnapshot().GetMetadata().GetIndex()
	m.cfg.Target.Logger.Info("receiving a snapshot from the leader", "index", index)
	err := m.wal.ReceiveSnapshot(index, db)
	if errors.Is(err, etcddir.ErrUnsupported) {
		m.cancel(err) // the next one would be no different
	}
	return err
}

// installSnapshot makes a received snapshot etcd's database, and returns it for loadSnapshot.
func (m *Follower) installSnapshot(out *output) (*etcddir.Directory, error) {
	if err := m.wal.InstallSnapshot(out.snapshot, out.hard); err != nil {
		return nil, fmt.Errorf("%w: %w", replica.ErrBroken, err)
	}
	from, err := m.wal.Directory()
	if err != nil {
		return nil, err
	}
	if err := from.CheckV3Contents(); err != nil {
		return nil, errors.Join(fmt.Errorf("snapshot from the leader: %w", err), from.Close())
	}
	return from, nil
}

// loadSnapshot replaces the store's database with an installed snapshot, and closes from. After a
// crash in between, Target.PrepareFollower rebuilds the store.
func (m *Follower) loadSnapshot(from *etcddir.Directory) error {
	m.flushing.Lock()
	defer m.flushing.Unlock()
	began := time.Now()
	if err := errors.Join(m.cfg.Target.Reload(m.cfg.Store, from), from.Close()); err != nil {
		return fmt.Errorf("failed to load the leader's snapshot at index %d: %w", from.Index, err)
	}
	m.checkpoints.walBytes.Store(0)
	m.cfg.Target.Logger.Info("installed a snapshot from the leader", "index", from.Index,
		"took", time.Since(began).String())
	return m.recordDatabase()
}
