package keycmd

import (
	"context"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/keycmd/cdc"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/secret"
)

// NewChangesCommand returns "kvorum changes" without --archive.
func NewChangesCommand() *cobra.Command { return NewChangesCommandWith(cdc.Flags{}) }

// NewChangesCommandWith returns "kvorum changes" with the given cdc.Flags.OpenArchive.
func NewChangesCommandWith(flags cdc.Flags) *cobra.Command {
	var at clientflags.Flags
	cmd := &cobra.Command{
		Use:         "changes --to FILE|URL|-",
		Short:       "Stream every change to a file, a program or a URL (change data capture)",
		Long:        cdc.Help,
		Example:     cdc.Examples,
		Annotations: cmdutil.Traits(cmdutil.CleansUp),
		Args:        cmdutil.ExactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if flags.IsURL() && strings.ContainsAny(flags.To, "@?") { // may hold credentials
				flags.To = secret.MaskArgument(flags.To)
			}
			for i, header := range flags.Headers {
				flags.Headers[i] = secret.MaskArgument(header)
			}
			flags.HasFrom = cmd.Flags().Changed("rev")
			c, err := at.Client()
			if err != nil {
				return err
			}
			defer c.Close()
			defer procgroup.CatchBrokenPipe()() // the feed must save its position
			until := procgroup.NotifyHangup
			if flags.To != cdc.Stdout && !flags.IsURL() {
				until = func(ctx context.Context) (context.Context, context.CancelFunc) {
					return procgroup.NotifyTerminalClosed(ctx, syscall.SIGQUIT)
				}
			}
			ctx, stop := until(cmd.Context())
			defer stop()
			return flags.Run(ctx, c, at.Timeout, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	at.Add(cmd)
	flags.Add(cmd.Flags())
	return cmd
}
