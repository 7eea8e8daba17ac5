package keycmd

import (
	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/subtree"
)

func newSubtreeCopyCommand(rename bool) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "copy FROM TO",
		Short: "Copy the keys under a prefix to another prefix",
		Long: `Copy the keys under the prefix FROM, as of one revision, to the prefix TO. A copy
has the lease of its source, so both expire together.

With authentication enabled, only a user who may write all keys of a lease can renew it. If the
holder of a lease might not be allowed to write TO, the keys of that lease are omitted unless you
pass --keep-leases.` + subtreeAtomicityHelp,
		Example: `  kvorum subtree copy /app/staging/ /app/production/ --dry-run
  kvorum subtree copy /app/staging/ /app/production/ --overwrite --atomic`,
		Args: cmdutil.ExactArgs("FROM", "TO"),
	}
	if rename {
		cmd.Use, cmd.Short = "rename FROM TO", "Move the keys under a prefix to another prefix"
		cmd.Long = `Move the keys under the prefix FROM to the prefix TO. Each key is deleted and
created in the same transaction, so it is never lost or duplicated. It keeps its lease, but its
history and creation revision start again.

With authentication enabled, only a user who may write all keys of a lease can renew it. If the
holder of a lease might not be allowed to write TO, the rename requires --keep-leases.` +
			subtreeAtomicityHelp
		cmd.Example = `  kvorum subtree rename /teams/ops/ /teams/platform/ --dry-run`
	}
	change := addSubtreeChangeFlags(cmd)
	o := subtree.CopyOptions{Rename: rename}
	cmd.Flags().BoolVar(&o.Overwrite, "overwrite", false,
		"replace keys under TO that have a different value")
	cmd.Flags().BoolVar(&o.KeepLeases, "keep-leases", false,
		"include keys with a lease even if its holder might not be allowed to write TO")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o.From, o.To = args[0], args[1]
		if rename {
			change.vacated = o.From
		}
		return change.run(cmd, func(s subtree.Source) (*subtree.Plan, error) {
			return s.PlanCopy(cmd.Context(), o)
		})
	}
	return cmd
}
