package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/cli/memberops"
	"github.com/kvorum/kvorum/internal/cli/snapshotfile"
	"github.com/kvorum/kvorum/internal/cli/suggest"
	"github.com/kvorum/kvorum/internal/migration/etcdmigrate"
	"github.com/kvorum/kvorum/internal/server"
	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/storage/restore"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

func newImportCommand() *cobra.Command {
	return newParentCommand("import", "Create a data directory from an etcd snapshot",
		`Create the data directory for a member of a new cluster from another system's files. See
docs/getting-started/migrate-from-etcd.md for the complete procedure.`,
		`  kvorum import etcd-snapshot backup.db --data-dir /var/lib/kvorum/data`, newImportEtcdCommand())
}

// importResult is the output of import etcd-snapshot -o json.
type importResult struct {
	DataDir         string `json:"data_dir"`
	Name            string `json:"name"`
	ClusterID       string `json:"cluster_id"`
	MemberID        string `json:"member_id"`
	Revision        int64  `json:"revision"`
	CompactRevision int64  `json:"compact_revision"`
	Revisions       int64  `json:"total_revision"`
	Leases          int64  `json:"total_lease"`
	Users           int64  `json:"total_user"`
	Roles           int64  `json:"total_role"`
}

func newImportEtcdCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "etcd-snapshot FILE",
		Short: "Restore a data directory from an etcd or Kvorum snapshot",
		Long: `Create the data directory for a member of a new cluster from a snapshot file. FILE is the output of
"etcdctl snapshot save" or "kvorum snapshot save" or, with --skip-hash-check, the member/snap/db
file of a stopped etcd.

Keys with their retained revisions, leases, users and roles are imported. The membership and alarms
of the old cluster are not. The data directory must be empty or not exist, and becomes usable only
when the import is complete and synced to disk.

For a cluster of several members, run the command once per member, with the same FILE,
--initial-cluster and --initial-cluster-token, and with that member's --name. Then start each
member by passing the same flags to "kvorum serve".

If the old cluster accepted writes after the snapshot, pass --bump-revision, with the same
value for every member. Without it, revisions go backward: watches and caches can miss
changes, and fencing tokens are issued twice. The bump must exceed the number of writes
since the snapshot. It also compacts the history, so that watching clients read again.`,
		Example: `  kvorum import etcd-snapshot backup.db --data-dir /var/lib/kvorum/data
  kvorum import etcd-snapshot backup.db --data-dir /var/lib/kvorum/data --bump-revision 1000000000
  kvorum import etcd-snapshot backup.db --name a --data-dir /var/lib/kvorum/data --initial-cluster-token moved \
    --initial-cluster a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380`,
		Args: suggest.Exact("FILE"),
	}
	var output terminal.OutputFlag
	output.Add(cmd)
	member, skipHash := addNewMemberFlags(cmd), snapshotfile.AddSkipHash(cmd.Flags())
	readBump := addBumpFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		bump, err := readBump()
		if err != nil {
			return err
		}
		cfg, err := member()
		if err != nil {
			return err
		}
		imported, err := importEtcd(cmd, cfg, args[0], *skipHash, bump)
		if errors.Is(err, datadir.ErrExists) {
			return usage.Errorf("import: %w", err)
		}
		if err != nil {
			return fmt.Errorf("import: %w", err)
		}
		if bump == 0 {
			fmt.Fprintf(cmd.ErrOrStderr(), "kvorum: warning: the cluster will continue from "+
				"revision %d. If clients have seen later revisions, their watches can miss "+
				"changes and fencing tokens go backward. In that case, import into an empty "+
				"directory with --bump-revision %d\n", imported.Revision, restore.RevisionBump)
		}
		out := importResult{
			DataDir: cfg.DataDir, Name: cfg.Name, ClusterID: memberops.ID(imported.ClusterID),
			MemberID: imported.MemberID.String(),
			Revision: imported.Revision, CompactRevision: imported.Compacted,
			Revisions: imported.Changes, Leases: imported.Leases, Users: imported.Users,
			Roles: imported.Roles,
		}
		if output.JSON() {
			return terminal.PrintJSON(cmd.OutOrStdout(), out)
		}
		fmt.Fprintf(cmd.OutOrStdout(),
			"imported %s, %s, %s and %s into %s: revision %d, compacted at %d\n",
			textutil.Pluralize(out.Revisions, "revision"), textutil.Pluralize(out.Leases, "lease"),
			textutil.Pluralize(out.Users, "user"), textutil.Pluralize(out.Roles, "role"), out.DataDir,
			out.Revision, out.CompactRevision)
		return nil
	}
	return cmd
}

// addBumpFlags adds the revision flags of etcdutl snapshot restore, and returns a
// function that reads the bump. etcdutl requires both flags; here each implies the other.
func addBumpFlags(flags *pflag.FlagSet) func() (int64, error) {
	bump := flags.Int64("bump-revision", 0,
		"increase the revision by this amount; implies --mark-compacted")
	compact := flags.Bool("mark-compacted", false, fmt.Sprintf(
		"compact all revisions before the bumped one; implies --bump-revision %d",
		restore.RevisionBump))
	return func() (int64, error) {
		switch {
		case *bump < 0 || *bump >= etcdmigrate.MaxBump:
			return 0, usage.Errorf("import: --bump-revision %d is out of range: use a positive "+
				"number such as %d", *bump, restore.RevisionBump)
		case *compact && !flags.Changed("bump-revision"):
			return restore.RevisionBump, nil
		case flags.Changed("mark-compacted") && *compact != (*bump > 0):
			return 0, usage.Errorf("import: --bump-revision %d contradicts --mark-compacted=%t: "+
				"omit one of them", *bump, *compact)
		}
		return *bump, nil
	}
}

func importEtcd(
	cmd *cobra.Command, cfg server.Config, file string, skipHash bool, bump int64,
) (*etcdmigrate.ImportResult, error) {
	r, done, err := snapshotfile.Open(file, skipHash)
	if err != nil {
		return nil, err
	}
	defer done()
	p := terminal.NewProgress(cmd.ErrOrStderr())
	defer p.End()
	if err := snapshotfile.CheckHash(r, skipHash, p.Show); err != nil {
		return nil, err
	}
	return server.ImportEtcdBumped(cfg, r, bump,
		func(n int64) { p.Show("%d revisions imported", n) })
}
