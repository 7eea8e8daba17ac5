package checkcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/node/daemon"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

type checkContainerCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
	ready   bool
}

func newCheckContainerCommand() *cobra.Command {
	c := &checkContainerCommand{}
	cmd := &cobra.Command{
		Use:   "container",
		Short: "Run the health check of a container",
		Long: `Check that the member in this container is alive or, with --ready, that it serves and votes. This
is the health check of Kvorum's images. It uses a local socket, so it needs no address, certificate
or password. A member serves that socket if KVORUM_CONTAINER_PROBES is true, as in those images.

In a container without a member, the command checks that one of the endpoints responds, and --ready
fails.`,
		Example: `  kvorum check container
  kvorum check container --ready`,
		Args: cmdutil.ExactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := c.check(cmd.Context()); err != nil {
				return fmt.Errorf("check container: %w", err)
			}
			if c.output.JSON() {
				return terminal.PrintJSON(cmd.OutOrStdout(), map[string]bool{"healthy": true})
			}
			_, err := fmt.Fprintln(cmd.OutOrStdout(), "healthy")
			return err
		},
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	cmd.Flags().BoolVar(&c.ready, "ready", false, "check readiness instead of liveness")
	return cmd
}

func (c *checkContainerCommand) check(ctx context.Context) error {
	if err := c.connect.CheckTimeout(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.connect.Timeout)
	defer cancel()
	if c.ready {
		return daemon.Probe(ctx, "/readyz")
	}
	if err := daemon.Probe(ctx, "/livez"); !errors.Is(err, daemon.ErrNoProbeSocket) {
		return err
	}
	conn, err := c.connect.Client()
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.MemberList(ctx, false)
	return err
}
