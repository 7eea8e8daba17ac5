package leasecmd

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/session"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

type electCommand struct {
	lockFlags
	listen bool
}

// NewElectCommand returns "kvorum elect".
func NewElectCommand() *cobra.Command {
	c := &electCommand{}
	cmd := &cobra.Command{
		Use:   "elect NAME [PROPOSAL [COMMAND [ARGUMENT...]]]",
		Short: "Campaign in a leader election, or observe one",
		Long: `With PROPOSAL, campaign in the election NAME. Once elected, print the proposal, the fencing revision
and the key, remain leader until interrupted, and then resign. With COMMAND, run that command while
leader, as "kvorum lock" does. The command fails if leadership is lost because its key is deleted or
its lease (--ttl) cannot be kept alive.

Without PROPOSAL, print the current leader and its proposal, and every later change, until
interrupted. Values that are not printable text are printed as quoted Go strings.

The fencing revision is a fencing token: it increases with each new leader. A resource that the
leader modifies should reject a token lower than the highest it has seen.

Elections are compatible with "etcdctl elect". Do not nest names: a candidate in the election "a"
also waits for the candidates in "a/b".`,
		Example: `  kvorum elect scheduler "$(hostname)"
  kvorum elect scheduler "$(hostname)" -- ./scheduler --port 8080
  kvorum elect scheduler
  kvorum elect scheduler -o json`,
		Annotations: cmdutil.Traits(cmdutil.RunsProgram, cmdutil.StopsItself),
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 || args[0] == "" {
				return usage.Errorf("elect requires NAME, and PROPOSAL to campaign, "+
					"got %q (see %s --help)", args, cmd.CommandPath())
			}
			if len(args) > 1 && c.listen {
				return usage.Errorf("--listen observes an election and PROPOSAL campaigns in it: " +
					"specify only one of them")
			}
			if len(args) > 1 && args[1] == "" {
				return usage.Errorf("PROPOSAL is empty: specify the value that identifies this " +
					"candidate, such as its host name")
			}
			return c.check(args, 2)
		},
		RunE: c.run,
	}
	c.add(cmd)
	cmd.Flags().BoolVarP(&c.listen, "listen", "l", false,
		"observe the election (the default without PROPOSAL)")
	return cmd
}

func (c *electCommand) run(cmd *cobra.Command, args []string) error {
	conn, err := c.connect.Client()
	if err != nil {
		return err
	}
	defer conn.Close()
	c.errOut = cmd.ErrOrStderr()
	if len(args) == 1 {
		defer cmdutil.ExitIfCanceled(cmd.Context())() // an observer has nothing to release
		return c.observe(cmd.Context(), cmd.OutOrStdout(), conn, args[0])
	}
	ctx, stop := procgroup.NotifyHangup(cmd.Context())
	defer stop()
	cmd.SetContext(ctx)
	return c.campaign(cmd, conn, args[0], args[1], args[2:])
}

func (c *electCommand) campaign(
	cmd *cobra.Command, conn *client.Client, name, proposal string, args []string,
) error {
	ctx := cmd.Context()
	c.hasCommand = len(args) > 0
	s, t, err := c.acquire(ctx, conn, name, proposal)
	if s != nil {
		defer s.Close() // closing the session resigns
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("elect %s: interrupted before being elected", terminal.Quote([]byte(
			name)))
	case err != nil:
		return c.giveUp(fmt.Errorf("elect %s: %w", terminal.Quote([]byte(name)), err))
	}
	lost, err := whileHeld(ctx, s, t, func(held context.Context) error {
		if len(args) > 0 {
			return runUnderLock(held, cmd, s, t, args)
		}
		elected := &session.Holder{
			Key: t.Key, Value: []byte(proposal), Token: t.Token, Lease: s.Lease(),
		}
		if err := c.print(cmd.OutOrStdout(), elected); err != nil {
			return err
		}
		<-held.Done()
		return nil
	})
	if lost != nil {
		return fmt.Errorf("elect %s: leadership lost: %w", terminal.Quote([]byte(name)), lost)
	}
	return err
}

// observe prints the leader each time it changes, until ctx is canceled.
func (c *electCommand) observe(
	ctx context.Context, out io.Writer, conn *client.Client, name string,
) error {
	err := session.Observe(ctx, conn, name, c.connect.Timeout, func(h *session.Holder) error {
		if h == nil {
			_, err := progname.Fprintf(c.errOut,
				"kvorum: election %s has no leader; waiting for one\n",
				terminal.Quote([]byte(name)))
			return err
		}
		return c.print(out, h)
	})
	if ctx.Err() != nil {
		return nil // interrupted
	}
	return fmt.Errorf("elect %s: %w", terminal.Quote([]byte(name)), err)
}

func (c *electCommand) print(out io.Writer, h *session.Holder) error {
	if c.output.JSON() {
		j := Holder{FencingRevision: h.Token, Lease: kvtext.LeaseID(h.Lease)}
		j.Key, j.KeyBase64 = terminal.JSONBytes(h.Key)
		j.Value, j.ValueBase64 = terminal.JSONBytes(h.Value)
		return terminal.PrintJSON(out, j)
	}
	_, err := fmt.Fprintf(out, "elected %s, fencing revision %d, %s\n", terminal.Quote(h.Value),
		h.Token, terminal.Quote(h.Key))
	return err
}
