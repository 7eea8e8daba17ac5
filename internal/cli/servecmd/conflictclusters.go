package servecmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/raft/historyfile"
	"github.com/kvorum/kvorum/internal/recovery"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// clusterConflict is a logical cluster whose members have conflicting histories.
type clusterConflict struct {
	Name  string           `json:"name"`
	Sides []memberops.Side `json:"sides"`
}

// clusterSides returns the sides of one logical cluster, or none if the root does not know it.
func (c *conflictCommand) clusterSides(
	ctx context.Context, conn *client.Client, id uint64,
) ([]memberops.Side, error) {
	ctx, cancel := context.WithTimeout(ctx, c.connect.Timeout)
	defer cancel()
	list, err := conn.ClusterList(ctx, &clusterspb.ClusterListRequest{Name: fmt.Sprintf("%x", id)})
	if status.Code(err) == codes.NotFound {
		return nil, nil
	}
	if len(list.GetClusters()) == 0 {
		return nil, err
	}
	return memberops.ClusterSides(list.Clusters[0].Members), nil
}

// findClusterConflicts checks all logical clusters.
func (c *conflictCommand) findClusterConflicts(
	ctx context.Context, conn *client.Client,
) (all []clusterConflict, err error) {
	limited, cancel := context.WithTimeout(ctx, c.connect.Timeout)
	defer cancel()
	list, err := conn.ClusterList(limited, &clusterspb.ClusterListRequest{})
	if status.Code(err) == codes.Unimplemented {
		return nil, nil
	}
	for _, cluster := range list.GetClusters() {
		sides, err := c.clusterSides(ctx, conn, cluster.Id)
		if err != nil {
			return all, err
		}
		if len(sides) > 1 {
			all = append(all, clusterConflict{cluster.Settings.GetName(), sides})
		}
	}
	return all, err
}

func (c clusterConflict) print(out io.Writer) {
	fmt.Fprintf(out, "\nThe histories of logical cluster %s conflict:\n", c.Name)
	for _, s := range c.Sides {
		fmt.Fprintf(out, "  - To keep the data of %s (revision %d), ",
			strings.Join(s.Members, ", "), s.Revision)
		if s.Leader != "" {
			fmt.Fprintf(out, "stop each other machine in turn, and run there:\n    kvorum "+
				"conflict --endpoints ENDPOINT --keep %s --data-dir DIR\n",
				textutil.ShellWord(s.Leader))
		} else {
			fmt.Fprintf(out, "stop %s, and run with its flags:\n    kvorum recover --cluster %s "+
				"--from %[1]s\n", textutil.ShellWord(s.Members[0]), c.Name)
		}
	}
}

// planClusters adds the copies on the stopped machine that conflict with the side that is kept, and
// returns them. That side must have a leader.
func (c *conflictCommand) planClusters(
	ctx context.Context, conn *client.Client, p *restoreplan.Plan,
) (conflicting []recovery.Copy, err error) {
	copies, err := recovery.Copies(c.dataDir)
	for _, e := range slices.DeleteFunc(copies, func(e recovery.Copy) bool { return !e.Active() }) {
		sides, err := c.clusterSides(ctx, conn, e.ID)
		if err != nil {
			return nil, fmt.Errorf("failed to check logical cluster %s: %w", e.Name, err)
		}
		// An unknown history is no conflict.
		own, _ := historyfile.ReadStopped(vfs.Default, datadir.LogPath(vfs.Default, e.Dir))
		if s := sideOf(sides, c.keep); s != nil && s.Leader != "" && s.History.Conflicts(own) {
			c.giveUp(p, e.Name, e.Dir, s)
			conflicting = append(conflicting, e)
		}
	}
	return conflicting, err
}
