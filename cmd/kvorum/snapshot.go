package main

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cli/clientflags"
	"github.com/kvorum/kvorum/internal/cli/snapshotfile"
	"github.com/kvorum/kvorum/internal/cli/suggest"
	"github.com/kvorum/kvorum/internal/node/daemon"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

func newSnapshotCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snapshot",
		Short: "Save and check snapshot files",
		Long: `Save and check snapshot files. A snapshot is a full backup of the cluster's data in etcd's format.
To restore one, use "kvorum import etcd-snapshot". etcdutl can also read and restore these files.

Both commands also work with an application built on package host. Restore its file by starting one
member of the application with --restore-snapshot FILE.`,
		Example: `  kvorum snapshot save backup.db
  kvorum snapshot status backup.db`,
		Args: suggest.Commands,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newSnapshotSaveCommand(), newSnapshotStatusCommand())
	return cmd
}

type snapshotSaveCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
}

func newSnapshotSaveCommand() *cobra.Command {
	c := &snapshotSaveCommand{}
	cmd := &cobra.Command{
		Use:   "save FILE",
		Short: "Save a snapshot of a member to a file",
		Long: `Save a consistent snapshot of a member's data to FILE, in etcd's snapshot format. The cluster
continues to accept writes.

The snapshot is written to a temporary file next to FILE, verified against the hash that the member
sends, synced, and renamed. FILE is therefore never incomplete, and an existing FILE is kept until
it is replaced. If the process is killed, it leaves a FILE.part-... file, which you can delete.

--timeout limits the wait for the member's first response, not the whole transfer.`,
		Example: `  kvorum snapshot save backup.db
  kvorum snapshot save --endpoints 10.0.0.1:2379 backup.db -o json`,
		Args: suggest.Exact("FILE"),
		RunE: c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	return cmd
}

func (c *snapshotSaveCommand) run(cmd *cobra.Command, args []string) error {
	conn, err := c.connect.Client()
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, stop := daemon.NotifyHangup(cmd.Context()) // remove the temporary file on a hangup, too
	defer stop()
	if err := c.reach(ctx, conn); status.Code(err) == codes.Unimplemented {
		return c.saveHost(ctx, cmd, args[0])
	} else if err != nil {
		return fmt.Errorf("snapshot save: %w", err)
	}
	stream, err := conn.Snapshot(ctx)
	if err != nil {
		return fmt.Errorf("snapshot save: %w", err)
	}
	defer stream.Close()
	p := terminal.NewProgress(cmd.ErrOrStderr())
	saved, err := snapshotfile.Save(stream.Next, args[0], p.Show)
	p.End()
	if err != nil {
		return fmt.Errorf("snapshot save: %w", err)
	}
	if c.output.JSON() {
		return terminal.PrintJSON(cmd.OutOrStdout(), saved)
	}
	fmt.Fprintf(cmd.OutOrStdout(), "saved %s, %s, version %s\n", saved.File,
		terminal.Size(saved.SizeBytes), saved.Version)
	return nil
}

// reach waits up to the timeout for a member to respond. The snapshot transfer itself has no
// timeout.
func (c *snapshotSaveCommand) reach(ctx context.Context, conn *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, c.connect.Timeout)
	defer cancel()
	_, err := conn.Status(ctx)
	return err
}

type snapshotStatusCommand struct {
	output   terminal.OutputFlag
	skipHash *bool
}

func newSnapshotStatusCommand() *cobra.Command {
	c := &snapshotStatusCommand{}
	cmd := &cobra.Command{
		Use:   "status FILE",
		Short: "Verify a snapshot file and summarize its contents",
		Long: `Read and verify a Kvorum or etcd snapshot file. Print the same fields as "etcdutl snapshot status"
(hash, latest revision, number of keys and size), and the number of retained revisions. Corruption
is reported with its offset and results in exit status 1.`,
		Example: `  kvorum snapshot status backup.db
  kvorum snapshot status member/snap/db --skip-hash-check -o json`,
		Args: suggest.Exact("FILE"),
		RunE: interruptible(c.run),
	}
	c.output.Add(cmd)
	c.skipHash = snapshotfile.AddSkipHash(cmd.Flags())
	return cmd
}

// snapshotStatus is the output of snapshot status -o json.
type snapshotStatus struct {
	Hash      uint32 `json:"hash"`
	Revision  int64  `json:"revision"`
	Keys      int    `json:"total_key"`
	Revisions int64  `json:"total_revision"`
	SizeBytes int64  `json:"total_size_bytes"`
	Version   string `json:"version"`
}

func (c *snapshotStatusCommand) run(cmd *cobra.Command, args []string) error {
	if backup, err := snapshotfile.CheckHost(args[0]); err != nil {
		return fmt.Errorf("snapshot status: %w", err)
	} else if backup != nil {
		return c.printHost(cmd.OutOrStdout(), backup)
	}
	r, done, err := snapshotfile.Open(args[0], *c.skipHash)
	if err != nil {
		return fmt.Errorf("snapshot status: %w", err)
	}
	defer done()
	p := terminal.NewProgress(cmd.ErrOrStderr())
	s, err := readStatus(r, *c.skipHash, p)
	p.End()
	if err != nil {
		return fmt.Errorf("snapshot status: %w", err)
	}
	if c.output.JSON() {
		return terminal.PrintJSON(cmd.OutOrStdout(), snapshotStatus{
			s.Hash, s.Revision, s.Keys, s.Revisions, s.SizeBytes, s.Version,
		})
	}
	var t terminal.Table
	t.Add("HASH", "REVISION", "KEYS", "REVISIONS", "SIZE", "VERSION")
	t.Add(fmt.Sprintf("%x", s.Hash), strconv.FormatInt(s.Revision, 10), strconv.Itoa(s.Keys),
		strconv.FormatInt(s.Revisions, 10), terminal.Size(s.SizeBytes), s.Version)
	t.Print(cmd.OutOrStdout())
	return nil
}

func readStatus(r *etcdsnap.Reader, skipHash bool, p *terminal.Progress) (etcdsnap.Status, error) {
	if err := snapshotfile.CheckHash(r, skipHash, p.Show); err != nil {
		return etcdsnap.Status{}, err
	}
	return r.Status(func(n int64) { p.Show("%d revisions read", n) })
}
