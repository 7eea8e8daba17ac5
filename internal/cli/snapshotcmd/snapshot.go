package snapshotcmd

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/snapshotfile"
	"github.com/kvorum/kvorum/internal/storage/etcdsnap"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// NewSnapshotCommand returns "kvorum snapshot" without "restore".
func NewSnapshotCommand() *cobra.Command {
	return cmdutil.NewParentCommand("snapshot", "Save, check and restore snapshot files",
		`A snapshot is a full backup of the cluster's data in etcd's format, which etcdutl also reads.

"save" and "status" also work with an application built on package host. Restore its file by
starting one member of the application with --restore-snapshot FILE.`,
		`  kvorum snapshot save backup.db
  kvorum snapshot status backup.db`,
		newSnapshotSaveCommand(), newSnapshotStatusCommand())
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
is reported with its offset and results in exit status 1.

For a directory from "kvorum snapshot save --all DIR", verify that all files are intact.`,
		Example: `  kvorum snapshot status backup.db
  kvorum snapshot status member/snap/db --skip-hash-check -o json`,
		Args: cmdutil.ExactArgs("FILE"),
		RunE: cmdutil.Interruptible(c.run),
	}
	c.output.Add(cmd)
	c.skipHash = snapshotfile.AddSkipHash(cmd.Flags())
	return cmd
}

// SnapshotStatus is the output of snapshot status -o json.
type SnapshotStatus struct {
	Hash      uint32 `json:"hash"`
	Revision  int64  `json:"revision"`
	Keys      int    `json:"total_key"`
	Revisions int64  `json:"total_revision"`
	SizeBytes int64  `json:"total_size_bytes"`
	Version   string `json:"version"`
	// Index is the last applied Raft log entry, or 0 if the file has no readable record of it.
	Index uint64 `json:"consistent_index"`
	// File is set for a directory of snapshots, whose output is an array.
	File string `json:"file,omitempty"`
}

func (c *snapshotStatusCommand) run(cmd *cobra.Command, args []string) error {
	if err := snapshotfile.CheckInput(args[0]); err != nil {
		return fmt.Errorf("snapshot status: %w", err)
	}
	if snapshotfile.IsSet(args[0]) {
		return c.runSet(cmd, args[0])
	}
	if backup, err := snapshotfile.CheckHost(args[0]); err != nil {
		return fmt.Errorf("snapshot status: %w", err)
	} else if backup != nil {
		return c.printHost(cmd.OutOrStdout(), backup)
	}
	s, err := c.read(cmd, args[0])
	if err != nil {
		return fmt.Errorf("snapshot status: %w", err)
	}
	if c.output.JSON() {
		return terminal.PrintJSON(cmd.OutOrStdout(), s)
	}
	var t terminal.Table
	t.Add("HASH", "REVISION", "KEYS", "REVISIONS", "SIZE", "VERSION")
	t.Add(s.row()...)
	t.Print(cmd.OutOrStdout())
	return nil
}

// runSet verifies a directory of snapshots.
func (c *snapshotStatusCommand) runSet(cmd *cobra.Command, dir string) error {
	files := []string{snapshotfile.RootFile(dir)}
	entries, failures := snapshotfile.Clusters(files[0])
	for _, e := range entries {
		files = append(files, snapshotfile.ClusterFile(dir, e.Name, e.ID))
	}
	all := []SnapshotStatus{}
	var t terminal.Table
	t.Add("HASH", "REVISION", "KEYS", "REVISIONS", "SIZE", "VERSION", "FILE")
	for _, file := range files {
		s, err := c.read(cmd, file)
		if s.File, failures = file, errors.Join(failures, err); err == nil {
			all = append(all, s)
			t.Add(append(s.row(), file)...)
		}
	}
	if c.output.JSON() {
		failures = errors.Join(failures, terminal.PrintJSON(cmd.OutOrStdout(), all))
	} else {
		t.Print(cmd.OutOrStdout())
	}
	if failures != nil {
		return fmt.Errorf("snapshot status: %w", failures)
	}
	return nil
}

func (c *snapshotStatusCommand) read(cmd *cobra.Command, path string) (SnapshotStatus, error) {
	r, done, err := snapshotfile.Open(path, *c.skipHash)
	if err != nil {
		return SnapshotStatus{}, err
	}
	defer done()
	p := terminal.NewProgress(cmd.ErrOrStderr())
	defer p.End()
	var s etcdsnap.Status
	err = snapshotfile.CheckHash(r, *c.skipHash, p.Show, func() (err error) {
		s, err = r.Status(func(n int64) { p.Show("%d revisions read", n) })
		return err
	})
	head, _ := r.Head() // etcdutl accepts the file without it
	return SnapshotStatus{
		s.Hash, s.Revision, s.Keys, s.Revisions, s.SizeBytes, s.Version, head.ConsistentIndex, "",
	}, err
}

func (s SnapshotStatus) row() []string {
	return []string{
		fmt.Sprintf("%x", s.Hash), strconv.FormatInt(s.Revision, 10), strconv.Itoa(s.Keys),
		strconv.FormatInt(s.Revisions, 10), terminal.Size(s.SizeBytes), s.Version,
	}
}
