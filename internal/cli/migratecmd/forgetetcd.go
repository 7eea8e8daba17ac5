package migratecmd

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// NewForgetEtcdCommand returns "kvorum forget-etcd".
func NewForgetEtcdCommand() *cobra.Command {
	var output terminal.OutputFlag
	var force bool
	cmd := &cobra.Command{
		Use:   "forget-etcd DIRECTORY",
		Short: "Delete etcd's files from a migrated data directory",
		Long: `Delete the files that Kvorum retained when it migrated a data directory from etcd, and
reclaim their disk space. The member may be running. Afterward, a rollback to etcd requires a
snapshot ("kvorum snapshot save").

The command fails while the migration is incomplete. Without --force, it also fails if the
files may contain data that Kvorum does not have, such as v2 keys or writes after a rollback.`,
		Example:     `  kvorum forget-etcd /var/lib/etcd`,
		Annotations: cmdutil.Traits(cmdutil.CleansUp),
		Args:        cmdutil.ExactArgs("DIRECTORY"),
		RunE: func(cmd *cobra.Command, args []string) error {
			size, err := migration.Forget(vfs.Default, args[0], force)
			if err != nil {
				return err
			}
			if output.JSON() {
				return terminal.PrintJSON(cmd.OutOrStdout(), forgetEtcdResult{
					Directory: args[0], FreedBytes: size,
				})
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "removed etcd's files from %s: %s freed\n",
				args[0], terminal.Size(size))
			return err
		},
	}
	cmd.Flags().BoolVar(&force, "force", false,
		"delete the files even if they may be the only copy of some data")
	output.Add(cmd)
	return cmd
}

// forgetEtcdResult is the output of forget-etcd -o json.
type forgetEtcdResult struct {
	Directory  string `json:"directory"`
	FreedBytes int64  `json:"freed_bytes"`
}
