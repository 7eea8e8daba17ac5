package checkcmd

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

const perfValueBytes = 1024

type checkPerfCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
	load    string
	keys    Keys
}

func newCheckPerfCommand() *cobra.Command {
	c := &checkPerfCommand{}
	cmd := &cobra.Command{
		Use:   "perf",
		Short: "Check whether the cluster sustains a write workload",
		Long: `Write to a running cluster for one minute, with the workloads and pass criteria of
"etcdctl check perf":

  --load  clients  writes per second
  s       50       150
  m       200      1000
  l       500      8000
  xl      1000     15000

The check passes if at least 90% of the target writes complete, no write fails or takes longer than
500 ms, and the standard deviation of the latency is at most 100 ms. Otherwise the exit status
is 1.

Keys are written under --prefix, which must be unused, and are deleted afterward. The workload
affects other clients of the cluster.`,
		Example: `  kvorum check perf
  kvorum check perf --load l --endpoints 10.0.0.1:2379 -o json`,
		Args: cmdutil.ExactArgs(),
		RunE: c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	cmd.Flags().StringVar(&c.load, "load", "s",
		"workload size: s(mall), m(edium), l(arge) or xl (xLarge)")
	cmd.Flags().StringVar(&c.keys.Prefix, "prefix", "/kvorum-check-perf/",
		"key prefix for the test writes")
	cmd.Flags().BoolVar(&c.keys.Compact, "auto-compact", false,
		"discard the history of ALL keys after the check, which ends undo without an archive")
	cmd.Flags().BoolVar(&c.keys.Defrag, "auto-defrag", false,
		"defragment the endpoints after the check, as etcdctl does")
	return cmd
}

func (c *checkPerfCommand) run(cmd *cobra.Command, _ []string) error {
	load, name, ok := LoadNamed(c.load)
	if !ok {
		return usage.Errorf("invalid --load %s: expected s, m, l or xl", c.load)
	}
	if c.keys.Prefix == "" {
		return usage.Errorf(
			"--prefix is empty: specify an unused key prefix, such as /kvorum-check-perf/")
	}
	conns := make([]*client.Client, load.Clients)
	for i := range conns {
		conn, err := c.connect.Client()
		if err != nil {
			return err
		}
		defer conn.Close()
		conns[i] = conn
	}
	c.keys.Timeout = c.connect.Timeout
	if err := c.keys.Empty(cmd.Context(), conns[0]); err != nil {
		return err
	}
	p := terminal.NewProgress(cmd.ErrOrStderr())
	put := func(ctx context.Context, i int, key []byte) error {
		_, err := conns[i].Put(ctx, &pb.PutRequest{
			Key: append([]byte(c.keys.Prefix), key...), Value: make([]byte, perfValueBytes),
		})
		return err
	}
	report, err := load.Check(cmd.Context(), p.Show, put)
	p.End()
	if err != nil {
		return err
	}
	report.Load = name
	cleanupErr := c.keys.CleanUp(conns[0])
	if cmd.Context().Err() != nil {
		return errors.Join(errors.New("check perf: interrupted before the check completed"),
			cleanupErr)
	}
	if err := c.print(cmd.OutOrStdout(), report); err != nil {
		return err
	}
	if cleanupErr == nil && !report.OK {
		return cmdutil.ReportedError{}
	}
	return cleanupErr
}

func (c *checkPerfCommand) print(out io.Writer, r LoadReport) error {
	if c.output.JSON() {
		return terminal.PrintJSON(out, r)
	}
	var t terminal.Table
	t.Add(append(Headings, "WRITES/S")...)
	t.Add(append(r.Writes.Cells(), fmt.Sprintf("%.0f", r.WritesPerSecond))...)
	printVerdicts(out, &t, r.Verdicts)
	word := "PASS"
	if !r.OK {
		word = "FAIL"
	}
	_, err := fmt.Fprintln(out, word)
	return err
}
