package checkcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/eintr"
)

type checkDiskCommand struct {
	Disk
	output terminal.OutputFlag
}

func newCheckDiskCommand() *cobra.Command {
	c := &checkDiskCommand{Disk: Disk{FS: eintr.FS(vfs.Default)}}
	cmd := &cobra.Command{
		Use:   "disk DIRECTORY",
		Short: "Measure disk sync (fsync) latency",
		Long: `Write to a file in DIRECTORY the way a member writes its Raft log, with a sync after each write, and
report the sync latency.

The exit status is 1 if the 99th percentile latency exceeds --limit. The file is deleted
afterward. Run the check on the disk that will hold --data-dir, while no important workload is
using that disk.`,
		Example: `  kvorum check disk /var/lib/kvorum
  kvorum check disk /var/lib/kvorum --writes 20000 --limit 5ms -o json`,
		Annotations: cmdutil.Traits(cmdutil.PathArgument),
		Args:        cmdutil.ExactArgs("DIRECTORY"),
		RunE:        c.run,
	}
	c.output.Add(cmd)
	// The default write size is that of a few small requests. At the default limit, a heartbeat
	// with a 100 ms interval is still on time.
	cmd.Flags().IntVar(&c.Writes, "writes", 2000, "number of writes to sync")
	cmd.Flags().IntVar(&c.WriteBytes, "bytes", 2300, "size of each write in bytes")
	cmd.Flags().DurationVar(&c.Limit, "limit", 10*time.Millisecond,
		"maximum acceptable 99th percentile sync latency")
	return cmd
}

func (c *checkDiskCommand) run(cmd *cobra.Command, args []string) error {
	switch {
	case c.Writes < 1 || c.Writes > MaxWrites:
		return usage.Errorf("invalid --writes %d: must be between 1 and %d", c.Writes,
			MaxWrites)
	case c.WriteBytes < 1 || c.WriteBytes > MaxWriteBytes:
		return usage.Errorf("invalid --bytes %d: must be between 1 and %d", c.WriteBytes,
			MaxWriteBytes)
	case c.Limit <= 0:
		return usage.Errorf("invalid --limit %v: must be a positive duration, such as 10ms",
			c.Limit)
	}
	p := terminal.NewProgress(cmd.ErrOrStderr())
	report, err := c.Check(cmd.Context(), args[0], p.Show)
	p.End()
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return usage.Errorf("check disk: %w: specify an existing, writable directory", err)
	}
	if err != nil {
		return fmt.Errorf("check disk: %w", err)
	}
	out := cmd.OutOrStdout()
	if c.output.JSON() {
		err = terminal.PrintJSON(out, report)
	} else {
		var t terminal.Table
		t.Add(append(Headings, "SYNCS/S")...)
		t.Add(append(report.Syncs.Cells(), fmt.Sprintf("%.0f", report.SyncsPerSecond))...)
		printVerdicts(out, &t, report.Verdicts)
	}
	if err == nil && !report.OK {
		return cmdutil.ReportedError{}
	}
	return err
}
