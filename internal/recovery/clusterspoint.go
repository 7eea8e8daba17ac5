package recovery

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"time"

	"github.com/kvorum/kvorum/internal/feature/logical"
	"github.com/kvorum/kvorum/internal/ops/snapshotfile"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/diskerr"
	"github.com/kvorum/kvorum/replica/archive"
)

// recordArchivePoint sets the job's ClustersPoint. point selects the state of the logical clusters,
// and is zero for the latest one. at is the corresponding value of --at.
func (c Clusters) recordArchivePoint(
	ctx context.Context, entries []*logical.Entry, root archive.Store, point archive.Point,
	at time.Time,
) {
	digest := c.digest(entries, func(e *logical.Entry) uint64 {
		source := restore.Archive{Store: e.Archive(root), Point: point, AtOrBefore: true}
		// After an error, members still agree by their time. The cluster's own job reports it.
		index, _ := source.Index(ctx)
		return uint64(index)
	})
	if digest != 0 {
		c.Job.ClustersPoint = restore.ClustersPoint{
			Digest: digest, UnixMilli: at.UnixMilli(), Latest: point == archive.Point{},
		}
	}
}

// recordSnapshotsPoint sets the job's ClustersPoint for a directory of snapshots.
func (c Clusters) recordSnapshotsPoint(entries []*logical.Entry, dir string) error {
	var failures error
	digest := c.digest(entries, func(e *logical.Entry) uint64 {
		index, err := snapshotfile.Index(snapshotfile.ClusterFile(dir, e.Name, e.ID))
		failures = errors.Join(failures, err)
		return index
	})
	switch {
	case diskerr.IsTemporary(failures):
		return failures
	case failures != nil:
		// A member needs only the files of its own clusters, whose jobs report what is wrong.
	case digest != 0:
		c.Job.ClustersPoint.Digest = digest
	}
	return nil
}

// digest returns ClustersPoint.Digest, or 0 if there is nothing for the members to compare.
func (c Clusters) digest(entries []*logical.Entry, indexOf func(*logical.Entry) uint64) (d uint64) {
	if !c.All || c.DryRun || len(c.Member.InitialCluster) < 2 {
		return 0
	}
	sum := fnv.New64a()
	for _, e := range entries {
		if e.Active() {
			c.Show("inspecting logical cluster %s", e.Name)
			fmt.Fprintln(sum, e.ID, indexOf(e))
			d = sum.Sum64()
		}
	}
	return d
}
