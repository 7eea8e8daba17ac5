package checkcmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/usage"
)

type checkNetworkCommand struct {
	Network
	output terminal.OutputFlag
	listen string
	member []string // flags of kvorum serve
}

func newCheckNetworkCommand() *cobra.Command {
	var d net.Dialer
	c := &checkNetworkCommand{Network: Network{
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return d.DialContext(ctx, "tcp", address)
		},
	}}
	cmd := &cobra.Command{
		Use:   "network ADDRESS[,ADDRESS...] | network --listen ADDRESS",
		Short: "Measure network latency to peers",
		Long: `Open and close TCP connections to each address and report the round-trip time. The exit status is
1 if the 99th percentile exceeds --limit, a connection fails, or large packets are lost because of a
wrong MTU. A clock that differs from the local one is reported, but does not fail the check.

With a member's --config-file, or its peer TLS flags, the command also connects as that member does.
Without them, it can only check that a peer's certificate has not expired.

Run the check on each machine that will host a member, with the peer addresses of the other
machines. If nothing is listening on a peer address yet, run the command with --listen on that
machine; it accepts connections until you press Ctrl-C.`,
		Example: `  kvorum check network 10.0.0.2:2380,10.0.0.3:2380
  kvorum check network http://10.0.0.2:2380 --count 1000 --limit 10ms -o json
  kvorum check network --listen 10.0.0.2:2380`,
		Args: func(_ *cobra.Command, args []string) error {
			if (c.listen == "") != (len(args) == 1) {
				return usage.Errorf("check network requires either a comma-separated list " +
					"of addresses or --listen ADDRESS (see kvorum check network --help)")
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
	for _, f := range config.Flags() {
		if config.IsSetupFlag(f.Name) {
			cmd.Flags().Func(f.Name, "connect as the member with this configuration `FILE`",
				func(value string) error {
					c.member = append(c.member, "--"+f.Name+"="+value)
					return nil
				})
			added := cmd.Flags().Lookup(f.Name)
			if added.Hidden = f.Name != "config-file"; f.Kind == config.Bool {
				added.NoOptDefVal = "true"
			}
			if added.Hidden {
				// It keeps etcd's meaning, which package config checks.
				flagcheck.AllowEmpty(cmd.Flags(), f.Name)
			}
		}
	}
	flagcheck.MarkPath(cmd.Flags(), "config-file")
	return cmd
}

func (c *checkNetworkCommand) run(cmd *cobra.Command, args []string) error {
	if c.listen != "" {
		return c.accept(cmd)
	}
	switch {
	case c.Count < 1 || c.Count > MaxRoundTrips:
		return usage.Errorf("invalid --count %d: must be between 1 and %d", c.Count,
			MaxRoundTrips)
	case c.Limit <= 0:
		return usage.Errorf("invalid --limit %v: must be a positive duration, such as 50ms",
			c.Limit)
	}
	addresses, err := ParseAddresses(args[0])
	if err != nil {
		return err
	}
	peers, err := c.peerClient()
	if err != nil {
		return usage.Errorf("check network: %w", err)
	}
	p := terminal.NewProgress(cmd.ErrOrStderr())
	report := c.Check(cmd.Context(), addresses, p.Show)
	p.End()
	for i, given := range netutil.SplitAddress(args[0]) {
		if v := &report.Verdicts[i]; report.Addresses[i].Failed == 0 {
			note, err := c.testPeer(cmd.Context(), peers, given, addresses[i])
			if v.Text += note; err != nil {
				report.OK, report.Addresses[i].Error = false, err.Error()
				*v = Verdict{Text: addresses[i] + ": " + describeFailure(err)}
			}
		}
	}
	if cmd.Context().Err() != nil {
		return errors.New("check network: interrupted before all round trips were measured")
	}
	out := cmd.OutOrStdout()
	if c.output.JSON() {
		err = terminal.PrintJSON(out, report)
	} else {
		var t terminal.Table
		t.Add(append([]string{"ADDRESS"}, append(Headings, "FAILED")...)...)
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

// peerClient returns a client without TLS settings unless there are flags of a member.
func (c *checkNetworkCommand) peerClient() (peers bootstrap.PeerClient, err error) {
	if c.member == nil {
		return peers, nil
	}
	flags, err := config.LoadFlags(config.Serve, c.member)
	if err != nil {
		return peers, err
	}
	member, err := config.CommandConfig(flags)
	if err != nil {
		return peers, err
	}
	return member.PeerClient()
}

var errLargePacketsLost = errors.New("large packets are lost, while small ones arrive: lower the " +
	"MTU of both machines to that of the network, or allow the ICMP messages of path MTU discovery")

func describeFailure(err error) string {
	if errors.Is(err, errLargePacketsLost) {
		return err.Error()
	}
	return "a member would fail to connect: " + err.Error()
}

// testPeer tests the steps that follow a TCP connection. given is hostPort, or a URL with it.
func (c *checkNetworkCommand) testPeer(
	ctx context.Context, peers bootstrap.PeerClient, given, hostPort string,
) (note string, err error) {
	scheme := "http://"
	if peers.TLS != nil && !strings.HasPrefix(given, scheme) {
		scheme = "https://"
	}
	link := netutil.Prober{Dial: c.Dial, TLS: peers.TLS}.Probe(ctx, scheme+hostPort)
	if link.Outcome == netutil.LargePacketsLost { // the handshake would only time out
		return "", errLargePacketsLost
	}
	note, err = c.handshake(ctx, peers, given, hostPort)
	if link.Clock.Exceeds(netutil.MaxClockSkew) {
		note += "; its clock is " + netutil.DescribeOffset(link.Clock.Estimate) +
			" the local one: check the time synchronization"
	}
	return note, err
}

// handshake tests whether the port and the member agree on TLS.
func (c *checkNetworkCommand) handshake(
	ctx context.Context, peers bootstrap.PeerClient, given, hostPort string,
) (note string, err error) {
	plain, https := strings.HasPrefix(given, "http://"), strings.HasPrefix(given, "https://")
	var failure error
	if https || peers.TLS != nil && !plain {
		failure = peers.Connect(ctx, "https://"+hostPort)
		if failure == nil || https && errors.Is(failure, http.ErrSchemeMismatch) {
			return "", failure
		}
	}
	brief, cancel := context.WithTimeout(ctx, bootstrap.ProbeTimeout)
	defer cancel()
	conn, err := c.Dial(brief, hostPort)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	switch secure, err := tlsconfig.Sniff(brief, conn); {
	case !secure && peers.TLS == nil: // the port may belong to --listen
		return "", nil
	case !secure && !https: // a frozen member accepts connections too
		return "", peers.Connect(ctx, "http://"+hostPort)
	case plain && peers.Connect(ctx, "http://"+hostPort) == nil: // it serves both schemes
		return "", nil
	case plain:
		return "", errors.New("the port requires TLS: use an https URL")
	case err != nil:
		return "", err
	case peers.TLS == nil:
		return "; to test the TLS handshake and the clock too, pass --config-file", nil
	}
	return "", failure
}

// accept accepts connections on the --listen address until the command is interrupted.
func (c *checkNetworkCommand) accept(cmd *cobra.Command) error {
	addresses, err := ParseAddresses(c.listen)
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
	if err := Accept(cmd.Context(), listener); err != nil {
		return fmt.Errorf("check network: %w", err)
	}
	return nil
}
