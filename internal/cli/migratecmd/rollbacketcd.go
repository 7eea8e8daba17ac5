package migratecmd

import (
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/feature/migration"
	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// NewRollbackToEtcdCommand returns "kvorum rollback-to-etcd".
func NewRollbackToEtcdCommand() *cobra.Command {
	var output terminal.OutputFlag
	// The peers receive no data, and a false response can only prevent the check from failing, as a
	// lost one would. Their certificates are therefore not verified.
	peer := tlsconfig.Options{InsecureSkipVerify: true}
	cmd := &cobra.Command{
		Use:   "rollback-to-etcd DIRECTORY",
		Short: "Return a migrated data directory to etcd",
		Long: `Move etcd's files back to their original locations, so that etcd can start on the data
directory again. Stop all members first, run this command for each of them, and then start etcd.
The command fails while the other members run Kvorum and have a quorum.

etcd continues from the time of the migration, WITHOUT the writes that Kvorum accepted since.
To keep those writes, use "kvorum snapshot save" and "etcdutl snapshot restore" instead.
Kvorum's data is renamed, not deleted.`,
		Example:     `  kvorum rollback-to-etcd /var/lib/etcd`,
		Annotations: cmdutil.Traits(cmdutil.CleansUp),
		Args:        cmdutil.ExactArgs("DIRECTORY"),
		RunE: func(cmd *cobra.Command, args []string) error {
			peerTLS, err := peer.Client()
			if err != nil {
				return usage.Errorf("--peer-cert-file and --peer-key-file: %w", err)
			}
			kept, err := migration.Rollback(vfs.Default, args[0],
				func(self datadir.Identity, members []store.Member) error {
					return migration.CheckRollback(cmd.Context(), peerTLS, self, members)
				})
			if err != nil {
				return err
			}
			if output.JSON() {
				return terminal.PrintJSON(cmd.OutOrStdout(), rollbackResult{
					Directory: args[0], KvorumData: kept,
				})
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "etcd can start on %s, without the writes "+
				"accepted since the cutover, if there was one\nKvorum's data is kept in %s\n"+
				"After a cutover, roll back ALL members before you start etcd on any of them.\n"+
				"To stay with Kvorum, "+
				"remove this member and add it back with an empty data directory.\n", args[0],
				strings.Join(kept, " and "))
			return err
		},
	}
	output.Add(cmd)
	cmd.Flags().StringVar(&peer.CertFile, "peer-cert-file", "",
		"TLS certificate `file` for querying members that require a peer certificate")
	cmd.Flags().StringVar(&peer.KeyFile, "peer-key-file", "",
		"TLS private key `file` for --peer-cert-file")
	return cmd
}

// rollbackResult is the output of rollback-to-etcd -o json.
type rollbackResult struct {
	Directory  string   `json:"directory"`
	KvorumData []string `json:"kvorum_data"`
}
