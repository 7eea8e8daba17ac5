package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/cluster/membership"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/replica"
	"github.com/kvorum/kvorum/replica/group"
	"github.com/kvorum/kvorum/replica/raftlog"
)

// Member is a member whose data directory a Job creates.
type Member struct {
	// DataDir must be empty or not exist.
	DataDir string
	// Name selects this member from Members. Position is the initial Raft position.
	Name     string
	Members  []store.Member
	Position group.Position
	// Continues is the ID of the cluster that resumes with this member alone. Position is then
	// ignored. If it is 0, Members form a new cluster.
	Continues uint64
	// Store holds the file system, the logger and the memory limits.
	Store store.Options
	// SegmentBytes is the size of a Raft log segment. 0 selects the default of package replica.
	SegmentBytes int64
}

// Identity returns the IDs and the name of the member.
func (m Member) Identity() datadir.Identity {
	id := datadir.Identity{
		Cluster: cmp.Or(m.Continues, membership.ClusterID(m.Members)), Name: m.Name,
	}
	for _, row := range m.Members {
		if row.Name == m.Name {
			id.Member = row.ID
		}
	}
	return id
}

// Create runs a job. The directory appears only when it is complete and durable; see datadir.Make.
func (m Member) Create(ctx context.Context, j *Job) error {
	j.HasPeers = len(m.Members) > 1
	return datadir.Make(m.Store.FS, m.DataDir, func(dir *datadir.Dir) error {
		id, opts := m.Identity(), m.Store
		opts.Dir = dir.StatePath()
		loaded, err := j.load(ctx, opts)
		if err != nil {
			return err
		}
		pos, lineage, autopilot := m.Position, "", loaded.Store.Autopilot().HasRun()
		if j.Member = id.Member; m.Continues != 0 {
			pos, lineage = j.continuation(id.Member)
		}
		if err := j.prepare(ctx, loaded, pos, m.Members, lineage, dir.ClustersPath()); err != nil {
			return err
		}
		if err := m.createLog(dir.LogPath(), id, pos); err != nil {
			return fmt.Errorf("failed to create the Raft log: %w", err)
		}
		if autopilot || loaded.Outside.Autopilot {
			if err := dir.MarkAutopilot(); err != nil {
				return err
			}
		}
		id.Complete, id.ClustersPoint = true, j.ClustersPoint.String()
		return dir.Write(id)
	})
}

func (m Member) createLog(dir string, id datadir.Identity, pos group.Position) error {
	log, err := raftlog.Create(raftlog.Options{
		FS: m.Store.FS, Dir: dir, Logger: m.Store.Logger,
		Identity:         raftlog.Identity{Cluster: id.Cluster, Member: id.Member},
		SegmentSizeBytes: cmp.Or(m.SegmentBytes, replica.DefaultSegmentBytes),
		// Derive the boot number from the time, so that the archive can distinguish the new
		// cluster's entries from the old cluster's; see package archive.
		FirstBoot: raftlog.JoinBoot(time.Now()),
	}, raftlog.Snapshot{Index: pos.Index, Term: pos.Term})
	if err != nil {
		return err
	}
	if m.Continues != 0 {
		err = log.Append(raftlog.Batch{HardState: hardStateAt(pos), Sync: true})
	}
	return errors.Join(err, log.Close())
}

func hardStateAt(pos group.Position) *raftpb.HardState {
	return &raftpb.HardState{Term: new(uint64(pos.Term)), Commit: new(uint64(pos.Index))}
}

// FirstPosition returns the Raft position of a new cluster's initial state.
func FirstPosition(members []store.Member) group.Position {
	pos := group.Position{Index: 1, Term: 1, ConfigIndex: 1}
	for _, m := range members {
		pos.Config.Voters = append(pos.Config.Voters, m.ID)
	}
	return pos
}
