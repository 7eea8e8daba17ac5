package servecmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/recovery"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// dryRunArgument makes serve and etcd print the plan of --force-new-cluster. It is not a flag of
// the member, because a configuration file would override it, and the member would then start.
const dryRunArgument = "--dry-run"

// printForcedPlan handles a member's command line that contains dryRunArgument.
func printForcedPlan(cmd *cobra.Command, dialect config.Dialect, args []string) error {
	var output terminal.OutputFlag
	var memberArgs []string
	parser := new(cobra.Command)
	output.Add(parser)
	parser.Flags().Bool("dry-run", false, "")
	addMemberFlags(parser.Flags(), &memberArgs)
	if err := parser.Flags().Parse(args); err != nil {
		return usage.Errorf("%w (see %s --help)", err, cmd.CommandPath())
	}
	flags, err := config.LoadFlags(dialect, append(memberArgs, parser.Flags().Args()...))
	if err != nil {
		return usage.Errorf("%w", err)
	}
	member, err := config.NodeConfig(flags)
	if err == nil && !member.Server.ForceNewCluster {
		err = usage.Errorf("there is no plan to print: set --force-new-cluster")
	}
	if err != nil {
		return flags.Explain(err)
	}
	bar := terminal.NewProgress(cmd.ErrOrStderr())
	bar.Show("inspecting the members and the archive")
	plan, err := recovery.PlanForced(cmd.Context(), member)
	switch bar.End(); {
	case err != nil:
		return cmdutil.HintedError{Err: err} // client hints do not apply
	case output.JSON():
		return terminal.PrintJSON(cmd.OutOrStdout(), map[string]any{"plan": plan})
	}
	fmt.Fprintln(cmd.OutOrStdout(), "Plan: remove all other members from the cluster.")
	plan.Print(cmd.OutOrStdout())
	return nil
}
