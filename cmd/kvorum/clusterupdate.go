package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/cli/clusterops"
	"github.com/kvorum/kvorum/internal/util/budget"
)

// clusterSpaceFlags are the settings of a logical cluster that can be changed after its creation.
type clusterSpaceFlags struct {
	quota      string
	compaction time.Duration
}

func (s *clusterSpaceFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&s.quota, "quota", "",
		"maximum database size, such as 512MiB (0: the machines' --quota-backend-bytes)")
	cmd.Flags().DurationVar(&s.compaction, "auto-compaction-retention", 0,
		"age at which history is compacted (0: as the machines' flags specify)")
}

// read returns a request with the flags that were given.
func (s *clusterSpaceFlags) read(cmd *cobra.Command) (*clusterspb.ClusterUpdateRequest, error) {
	req := new(clusterspb.ClusterUpdateRequest)
	if cmd.Flags().Changed("quota") {
		size, err := budget.ParseSize(s.quota)
		if err != nil {
			return nil, usageErrorf("--quota %q: %v", s.quota, err)
		}
		req.QuotaBytes = &size
	}
	if cmd.Flags().Changed("auto-compaction-retention") {
		if s.compaction != 0 && s.compaction < time.Second {
			return nil, usageErrorf("--auto-compaction-retention %v is too short: use at least 1s",
				s.compaction)
		}
		req.CompactionSeconds = new(int64(s.compaction / time.Second))
	}
	return req, nil
}

func newClusterUpdateCommand() *cobra.Command {
	var space clusterSpaceFlags
	var cmd *cobra.Command
	c := &simpleCommand{do: func(
		_ *simpleCommand, ctx context.Context, conn *client.Client, args []string,
	) (*commandResult, error) {
		req, err := space.read(cmd)
		if err != nil {
			return nil, err
		}
		if req.Name = args[0]; req.QuotaBytes == nil && req.CompactionSeconds == nil {
			return nil, usageErrorf("nothing to update: specify --quota or " +
				"--auto-compaction-retention")
		}
		c, err := conn.ClusterUpdate(ctx, req)
		if err != nil {
			return nil, clusterops.Error("cluster update", err)
		}
		return &commandResult{
			object: clusterops.JSON(c), lines: clusterops.Details(c),
			table: clusterops.MemberTable(c),
		}, nil
	}}
	cmd = c.command("update NAME", "Change the quota or the retention of a logical cluster",
		`Change the quota or the auto-compaction retention of a running logical cluster.
A setting that you omit keeps its value. If the cluster has a NOSPACE alarm, raise the quota and
then run "kvorum alarm disarm" on the cluster's port.`,
		"  kvorum cluster update a --quota 8GiB\n"+
			"  kvorum cluster update a --auto-compaction-retention 1h", "NAME")
	space.add(cmd)
	return cmd
}
