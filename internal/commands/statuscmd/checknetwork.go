package statuscmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/perfcheck"
	"github.com/kvorum/kvorum/internal/commands/cmdutil"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

type checkNetworkCommand struct {
	perfcheck.Network
	output terminal.OutputFlag
	listen string
}

func newCheckNetworkCommand() *cobra.Command {
	var d net.Dialer
	c := &checkNetworkCommand{Network: perfcheck.Network{
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return d.DialContext(ctx, "tcp", address)
		},
	}}
	cmd := &cobra.Command{
		Use:   "network ADDRESS[,ADDRESS...] | network --listen ADDRESS",
		Short: "Measure network latency to peers",
		Long: `Open and close TCP connections to each address and report the round-trip time. The exit status is
1 if the 99th percentile exceeds --limit or a connection fails.

Run the check on each machine that will host a member, with the peer addresses of the other
machines. If nothing is listening on a peer address yet, run the command with --listen on that
machine; it accepts connections until you press Ctrl-C.`,
		Example: `  kvorum check network 10.0.0.2:2380,10.0.0.3:2380
  kvorum check network http://10.0.0.2:2380 --count 1000 --limit 10ms -o json
  kvorum check network --listen 10.0.0.2:2380`,
		Args: func(_ *cobra.Command, args []string) error {
			if (c.listen == "") != (len(args) == 1) {
				return usage.Errorf("check network requires either a comma-separated list of " +
					"addresses " +
					"or --listen ADDRESS (see kvorum check network --help)")
			}
			return nil
		},
		RunE: c.run,
	}
	c.output.Add(cmd)
	cmd.Flags().IntVar(&c.Count, "count", 50,
		"number of round trips to measure per address")
	// The default limit is half of the default heartbeat interval, so that a heartbeat's response
	// arrives before the next heartbeat is sent.
	cmd.Flags().DurationVar(&c.Limit, "limit", 50*time.Millisecond,
		"maximum acceptable 99th percentile round-trip time")
	cmd.Flags().StringVar(&c.listen, "listen", "",
		"accept connections on this address, as the target of a check on another machine")
	return cmd
}

func (c *checkNetworkCommand) run(cmd *cobra.Command, args []string) error {
	if c.listen != "" {
		return c.accept(cmd)
	}
	switch {
	case c.Count < 1 || c.Count > perfcheck.MaxRoundTrips:
		return usage.Errorf("invalid --count %d: must be between 1 and %d", c.Count,
			perfcheck.MaxRoundTrips)
	case c.Limit <= 0:
		return usage.Errorf("invalid --limit %v: must be a positive duration, such as 50ms",
			c.Limit)
	}
	addresses, err := perfcheck.ParseAddresses(args[0])
	if err != nil {
		return err
	}
	p := terminal.NewProgress(cmd.ErrOrStderr())
	report := c.Check(cmd.Context(), addresses, p.Show)
	p.End()
	if cmd.Context().Err() != nil {
		return errors.New("check network: interrupted before all round trips were measured")
	}
	out := cmd.OutOrStdout()
	if c.output.JSON() {
		err = terminal.PrintJSON(out, report)
	} else {
		var t terminal.Table
		t.Add(append([]string{"ADDRESS"}, append(perfcheck.Headings, "FAILED")...)...)
		for _, a := range report.Addresses {
			t.Add(append([]string{a.Address}, append(a.RoundTrips.Cells(),
				fmt.Sprint(a.Failed))...)...)
		}
		printVerdicts(out, &t, report.Verdicts)
	}
	if err == nil && !report.OK {
		return cmdutil.ReportedError{}
	}
	return err
}

// accept accepts connections on the --listen address until the command is interrupted.
func (c *checkNetworkCommand) accept(cmd *cobra.Command) error {
	addresses, err := perfcheck.ParseAddresses(c.listen)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", addresses[0])
	if err != nil {
		return usage.Errorf("--listen %s: %w: specify an unused local address", c.listen, err)
	}
	fmt.Fprintf(cmd.OutOrStdout(),
		"listening on %s until Ctrl-C; on the other machines, run: kvorum check network %s\n",
		listener.Addr(), listener.Addr())
	if err := perfcheck.Accept(cmd.Context(), listener); err != nil {
		return fmt.Errorf("check network: %w", err)
	}
	return nil
}
