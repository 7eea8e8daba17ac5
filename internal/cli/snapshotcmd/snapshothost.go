package snapshotcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/ops/snapshotfile"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// saveHost saves the backup of an application built on package host, from the first endpoint that
// delivers one.
func (c *snapshotSaveCommand) saveHost(ctx context.Context, cmd *cobra.Command, path string) error {
	if path == snapshotfile.StandardStream {
		return usage.Errorf("snapshot save: the backup of an application built on package host " +
			"can be verified only in a file: specify a file name")
	}
	cfg, err := c.connect.Config(c.connect.List())
	if err != nil {
		return err
	}
	var failures error
	for _, endpoint := range cfg.Endpoints {
		conn, err := client.Dial(endpoint, cfg)
		if err != nil {
			return err
		}
		p := terminal.NewProgress(cmd.ErrOrStderr())
		saved, err := snapshotfile.SaveHost(ctx, conn, c.connect.Timeout, path, p.Show)
		p.End()
		_ = conn.Close()
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("%s: %w", endpoint, err))
			continue
		}
		warnKept(cmd, saved.File, saved.Kept)
		if c.output.JSON() {
			return terminal.PrintJSON(cmd.OutOrStdout(), saved)
		}
		fmt.Fprintf(cmd.OutOrStdout(), "saved %s, %s, index %d\n", saved.File,
			terminal.Size(saved.SizeBytes), saved.Index)
		return nil
	}
	return fmt.Errorf("snapshot save: %w", failures)
}

func (c *snapshotStatusCommand) printHost(out io.Writer, b *snapshotfile.HostBackup) error {
	if c.output.JSON() {
		return terminal.PrintJSON(out, b)
	}
	var t terminal.Table
	t.Add("GROUP", "INDEX", "STATE", "TIME", "SIZE")
	t.Add(b.Group, strconv.FormatUint(b.Index, 10), "host."+b.Kind, b.Time.Format(time.RFC3339),
		terminal.Size(b.SizeBytes))
	t.Print(out)
	return nil
}
