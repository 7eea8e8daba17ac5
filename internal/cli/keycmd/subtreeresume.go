package keycmd

import (
	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/subtree"
)

func newSubtreeResumeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "resume PLAN",
		Short: "Finish an interrupted undo, import, copy or rename",
		Long: `Apply the rest of the saved plan in the file PLAN, and then delete the file. The plan has
all values, so it needs neither the history nor the imported file. It applies only to the cluster
for which it was made.

A key that another client has changed since the plan was made is kept as it is. The other keys are
still written, and the exit status is 1. The plan of an undo then stays, because it may be the only
copy of that key's value: pass --overwrite to restore the key too. To abandon a plan, delete its
file.`,
		Example: `  kvorum subtree resume ~/.local/state/kvorum/plans/kvorum-undo-1234.plan`,
		Args:    cmdutil.ExactArgs("PLAN"),
	}
	c := addSubtreeApplyFlags(cmd)
	cmd.Flags().Lookup("yes").Usage = confirmationUsage
	cmd.Flags().BoolVar(&c.overwrite, "overwrite", false,
		"also write the keys that other clients have changed since the plan was made")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		c.saved, err = openPlanFile(args[0])
		if err != nil {
			return err
		}
		defer c.saved.file.Close()
		c.isResumed, c.operation, c.vacated = true, c.saved.Operation, string(c.saved.Vacated)
		if !cmd.Flags().Changed("max-txn-ops") {
			c.limits.TxnOps = c.saved.Limits.TxnOps
		}
		if !cmd.Flags().Changed("max-request-bytes") {
			c.limits.RequestBytes = c.saved.Limits.RequestBytes
		}
		return c.run(cmd, func(s subtree.Source) (*subtree.Plan, error) {
			p, err := c.saved.Load(cmd.Context(), s)
			if err == nil && c.overwrite {
				err = c.saved.IncludeSkipped(cmd.Context(), s, p)
			}
			return p, err
		})
	}
	return cmd
}
