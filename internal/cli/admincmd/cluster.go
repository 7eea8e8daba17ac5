package admincmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/clusterops"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// NewClusterCommand returns "kvorum cluster" and its subcommands.
func NewClusterCommand() *cobra.Command {
	return cmdutil.NewParentCommand("cluster", "Manage logical clusters (tenants)",
		`Manage logical clusters: complete stores, each with its own revisions, users, quota and backup, that
share the machines of this cluster, the root. These commands require the root role.

Other commands select a logical cluster with --cluster NAME if they act with the root's credentials
(alarm, compact, recover and snapshot save), and otherwise by its address in --endpoints.`,
		`  kvorum cluster create a --port 24001
  kvorum cluster list`,
		newClusterCreateCommand(), newClusterListCommand(), newClusterStatusCommand(),
		newClusterUpdateCommand(), newClusterDeleteCommand(), newClusterUndeleteCommand(),
		newClusterMachinesCommand(), newClusterMoveCommand(), newClusterDrainCommand(),
		newClusterMetricsCommand(), newClusterRestoreCommand())
}

// clusterListing returns a command that prints a part of the response to a list request.
func clusterListing(
	req *clusterspb.ClusterListRequest, show func(*clusterspb.ClusterListResponse) *cmdutil.Result,
) *cmdutil.Simple {
	return &cmdutil.Simple{Do: func(
		_ *cmdutil.Simple, ctx context.Context, conn *client.Client, args []string,
	) (*cmdutil.Result, error) {
		if len(args) > 0 {
			if req.Name = args[0]; req.Name == "" {
				return nil, usage.Errorf("NAME is empty: specify a logical cluster")
			}
		}
		resp, err := conn.ClusterList(ctx, req)
		if err != nil {
			return nil, clusterops.Error("cluster", err)
		}
		return show(resp), nil
	}}
}

func newClusterListCommand() *cobra.Command {
	req := new(clusterspb.ClusterListRequest)
	cmd := clusterListing(req, func(resp *clusterspb.ClusterListResponse) *cmdutil.Result {
		return &cmdutil.Result{
			Object: clusterops.JSONList(resp.Clusters), Table: clusterops.Table(resp.Clusters),
		}
	}).Command("list", "List the logical clusters",
		`List the logical clusters. This works while the root has no quorum.

  creating     does not serve clients yet
  healthy      has a working member on each of its machines
  moving       serves clients while its members move
  degraded     serves clients and has a problem; see "kvorum cluster status"
  unavailable  has no leader
  deleted      is stopped, and its data is kept`,
		"  kvorum cluster list\n  kvorum cluster list --deleted -o json")
	cmd.Flags().BoolVar(&req.Deleted, "deleted", false,
		"include the deleted clusters whose data is still kept")
	return cmd
}

func newClusterStatusCommand() *cobra.Command {
	return clusterListing(new(clusterspb.ClusterListRequest),
		func(resp *clusterspb.ClusterListResponse) *cmdutil.Result {
			c := resp.Clusters[0]
			return &cmdutil.Result{
				Object: clusterops.JSON(c), Lines: clusterops.Details(c),
				Table: clusterops.MemberTable(c), Failed: !clusterops.Sound(c),
			}
		}).Command("status NAME", "Show the members and problems of a logical cluster",
		`Show a logical cluster's endpoints, members and problems. NAME may also be the cluster's ID. The
exit status is 0 only if the cluster is healthy or moving.`,
		"  kvorum cluster status a", "NAME")
}

func newClusterMachinesCommand() *cobra.Command {
	return clusterListing(new(clusterspb.ClusterListRequest),
		func(resp *clusterspb.ClusterListResponse) *cmdutil.Result {
			return &cmdutil.Result{
				Object: clusterops.JSONMachines(resp.Machines),
				Table:  clusterops.MachineTable(resp.Machines),
			}
		}).Command("machines", "List the machines that host logical clusters",
		`List the members of the root, with the number of logical clusters that each hosts and
leads, and the memory, disk space and open files that it has left for further clusters. Memory is
shown only with a memory budget. Add a machine with "kvorum serve --join URL --learner".`,
		"  kvorum cluster machines")
}

func newClusterDeleteCommand() *cobra.Command {
	req := new(clusterspb.ClusterDeleteRequest)
	var keep time.Duration
	var cmd *cobra.Command
	c := &cmdutil.Simple{Do: func(
		_ *cmdutil.Simple, ctx context.Context, conn *client.Client, args []string,
	) (*cmdutil.Result, error) {
		if cmd.Flags().Changed("keep") && keep < time.Second {
			return nil, usage.Errorf("--keep %v is too short: use at least 1s", keep)
		}
		if req.Name = args[0]; cmd.Flags().Changed("keep") {
			req.KeepSeconds = int64(keep / time.Second)
		}
		c, err := conn.ClusterDelete(ctx, req)
		if err != nil {
			return nil, clusterops.Error("cluster delete", err)
		}
		line := "deleted logical cluster " + c.Settings.Name
		if until := time.Unix(c.KeepUntilUnix, 0); time.Until(until) > 0 {
			line += progname.Sprintf("; its data is kept until %s\nto undo this, run: kvorum "+
				"cluster undelete %x", cmdutil.FormatTime(until), c.Id)
		}
		return &cmdutil.Result{Object: clusterops.JSON(c), Lines: []string{line}}, nil
	}}
	cmd = c.Command("delete NAME", "Stop a logical cluster, and erase its data later",
		`Stop a logical cluster and close its port. Its data is erased after --keep; until then,
"kvorum cluster undelete" starts it again. To change that time, repeat this command with --keep. The
cluster's continuous backup is never erased. Its port and TLS names stay reserved.`,
		"  kvorum cluster delete a\n  kvorum cluster delete a --keep 1h", "NAME")
	cmd.Flags().DurationVar(&keep, "keep", 7*24*time.Hour, "how long to keep the data")
	cmd.Flags().BoolVar(&req.ReleaseNames, "release-names", false,
		"free the port, and let the server names and client certificates reach the root again")
	return cmd
}

func newClusterUndeleteCommand() *cobra.Command {
	var cmd *cobra.Command
	c := &cmdutil.Simple{Do: func(
		s *cmdutil.Simple, ctx context.Context, conn *client.Client, args []string,
	) (*cmdutil.Result, error) {
		c, err := conn.ClusterUndelete(ctx, &clusterspb.ClusterUndeleteRequest{Name: args[0]})
		if err != nil {
			return nil, clusterops.Error("cluster undelete", err)
		}
		w := clusterops.Waiter{Client: conn, Timeout: s.Connect.Timeout, Out: cmd.ErrOrStderr()}
		if c, err = w.Available(cmd.Context(), c); err != nil {
			return nil, fmt.Errorf("cluster undelete: the deletion was undone; %w", err)
		}
		return &cmdutil.Result{Object: clusterops.JSON(c), Lines: []string{
			"started logical cluster " + c.Settings.Name + " again",
			"endpoints: " + strings.Join(c.Endpoints, ","),
		}}, nil
	}}
	cmd = c.Command("undelete NAME", "Start a deleted logical cluster again",
		`Start a deleted logical cluster whose data is still kept. If several have the name, specify the ID
from "kvorum cluster list --deleted". The exit status is 4 if it has no leader within --timeout.`,
		"  kvorum cluster undelete a", "NAME")
	return cmd
}
