package admincmd

import (
	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

func newClusterRestoreCommand() *cobra.Command {
	c := &clusterCreateCommand{
		req: &clusterspb.ClusterCreateRequest{Settings: new(clusterspb.ClusterSettings)},
	}
	cmd := &cobra.Command{
		Use:   "restore NAME",
		Short: "Restore a logical cluster to a point in time",
		Long: `Restore a logical cluster from its continuous backup. It keeps its name, port, TLS names and other
settings, and gets a new ID and a higher revision. If authentication is enabled, it also keeps its
latest users and roles.

The running cluster serves clients until the restored one is ready. It is then deleted, and its data
is kept for 7 days. To undo a restore, specify the earlier ID as NAME.

Once the plan has been printed, an interrupted restore completes or is rolled back in the
background. "kvorum cluster list --deleted" shows the result.

To restore a copy next to the running cluster, use "kvorum cluster create COPY --from-archive NAME".`,
		Example: `  kvorum cluster restore a --at 2026-12-20T14:03:07Z --dry-run
  kvorum cluster restore a --rev 1200`,
		Args: cmdutil.ExactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if c.restore = args[0]; c.restore == "" {
				return usage.Errorf("NAME is empty: specify a logical cluster")
			}
			if err := c.readCommonFlags(cmd, c.restore); err != nil {
				return err
			}
			c.req.Restore.InPlace = true
			return c.send(cmd)
		},
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	f := cmd.Flags()
	f.StringVar(&c.at, "at", "", "point in time (default for a deleted cluster: the latest)")
	f.Uint64Var(&c.revision, "rev", 0, "revision to restore, instead of --at")
	f.StringSliceVar(&c.req.Machines, "machines", nil,
		"names of the machines that host the cluster, if the placement must change")
	f.Var(&c.password, "root-password", "enable authentication with this "+
		"password for the user root; - reads it from the terminal or standard input")
	cmdutil.AddReviveAccessFlag(cmd, &c.reviveAccess)
	f.BoolVar(&c.dryRun, "dry-run", false, "print the plan, but change nothing")
	return cmd
}
