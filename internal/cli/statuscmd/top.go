package statuscmd

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cluster/latency"
	"github.com/kvorum/kvorum/internal/cluster/traffic"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// topInterval is the refresh interval of top --watch.
const topInterval = 2 * time.Second

type topCommand struct {
	flags     clientflags.Flags
	output    terminal.OutputFlag
	last, ago time.Duration
	limit     int
	watch     bool
}

// NewTopCommand returns "kvorum top".
func NewTopCommand() *cobra.Command {
	c := &topCommand{}
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Show why requests are slow, and the busiest clients and prefixes",
		Long: `Show why requests are slow, and the busiest clients, users and key prefixes of the
cluster, across gRPC, the JSON gateway and the REST API.

The mean latency is split into queueing, disk, network and apply. Lists are reads of about 100 keys
or 64 KiB and more. A member or client is named as the cause if it was abnormal and requests waited
for it.

The other tables are sorted by cost: a small put costs 1, and large values and ranges cost more.
THROTTLED counts the requests that fair scheduling or a rate limit delayed or rejected.

Each member keeps one hour of history. A user without the root role sees only that user's own
clients, and the prefixes that the user may read.`,
		Example: `  kvorum top
  kvorum top --watch
  kvorum top --ago 10m --last 1m
  kvorum top --last 1h -o json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.run(cmd) },
	}
	cmd.Flags().DurationVar(&c.last, "last", 30*time.Second, "length of the time range, up to 1h")
	cmd.Flags().DurationVar(&c.ago, "ago", 0, "end the time range this long ago")
	cmd.Flags().IntVar(&c.limit, "limit", 10,
		fmt.Sprintf("number of rows in each table, up to %d", traffic.MaxRows))
	cmd.Flags().BoolVarP(&c.watch, "watch", "w", false, "refresh every 2 seconds until interrupted")
	c.output.Add(cmd)
	c.flags.Add(cmd)
	return cmd
}

func (c *topCommand) run(cmd *cobra.Command) error {
	switch {
	case c.last <= 0 || c.last > traffic.Retention:
		return usage.Errorf("invalid --last %v: must be positive and at most 1h", c.last)
	case c.ago < 0 || c.ago >= traffic.Retention:
		return usage.Errorf("invalid --ago %v: must be between 0 and 1h, the length of the history",
			c.ago)
	case c.limit < 1 || c.limit > traffic.MaxRows:
		return usage.Errorf("invalid --limit %d: must be between 1 and %d", c.limit,
			traffic.MaxRows)
	}
	api, err := c.flags.HTTP()
	if err != nil {
		return err
	}
	query := url.Values{
		"last": {c.last.String()}, "ago": {c.ago.String()}, "limit": {strconv.Itoa(c.limit)},
	}
	ctx, out := cmd.Context(), cmd.OutOrStdout()
	for {
		var top latency.Top
		if err := api.Get(ctx, "/console/v1/top?"+query.Encode(), &top); err != nil {
			if c.watch && ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("top: %w", err)
		}
		if err := c.print(out, top); err != nil || !c.watch {
			return err
		}
		if !wait.For(ctx, topInterval) {
			return nil
		}
	}
}

func (c *topCommand) print(out io.Writer, top latency.Top) error {
	if c.output.JSON() {
		return terminal.PrintJSON(out, top)
	}
	if c.watch && terminal.Is(terminal.Raw(out)) {
		fmt.Fprint(terminal.Raw(out), "\x1b[H\x1b[2J") // clear the screen
	}
	fmt.Fprintf(out, "Averages from %s to %s\n", top.From.Local().Format(time.TimeOnly),
		top.To.Local().Format(time.TimeOnly+" MST"))
	for _, m := range top.Missing {
		fmt.Fprintf(out, "The traffic of member %s is missing: %s\n", quoted(m.Member), m.Error)
	}
	if top.Restricted {
		fmt.Fprintln(out, "Showing only your own clients and the prefixes that you may read.")
	}
	// A restricted caller sees the latency of other users' requests too.
	hasLatency := top.Latency != nil && len(top.Latency.Timeline) > 0
	if len(top.Clients)+len(top.Prefixes) == 0 && !hasLatency {
		fmt.Fprintln(out, "\nNo requests are recorded for this time range. A member loses its "+
			"history when it restarts.")
		if c.last < traffic.Retention {
			fmt.Fprintln(out, "Use --last 1h to search the whole history.")
		}
	}
	printLatency(out, top)
	if len(top.Clients) > 0 {
		fmt.Fprint(out, "\nLoad per second:")
	}
	printLoads(out, top.Clients, []string{"CLIENT", "USER", "API"},
		func(r traffic.Client) ([]string, traffic.Load) {
			address := r.Address
			if r.Port != 0 {
				address = net.JoinHostPort(address, strconv.Itoa(int(r.Port)))
			}
			return []string{address, quoted(cmp.Or(r.User, "-")), r.API}, r.Load
		})
	printLoads(out, top.Users, []string{"USER"}, func(r traffic.User) ([]string, traffic.Load) {
		return []string{quoted(r.User)}, r.Load
	})
	printLoads(out, top.Prefixes, []string{"PREFIX"},
		func(r traffic.Prefix) ([]string, traffic.Load) {
			if len(r.Prefix) == 0 {
				return []string{"(all keys)"}, r.Load
			}
			return []string{terminal.Quote(r.Prefix)}, r.Load
		})
	return nil
}

// printLoads prints a table whose first columns identify each row, unless there are no rows.
func printLoads[R any](
	out io.Writer, rows []R, head []string, of func(R) ([]string, traffic.Load),
) {
	if len(rows) == 0 {
		return
	}
	var t terminal.Table
	t.Add(append(head, "COST", "READS", "WRITES", "DATA", "THROTTLED", "FAILED")...)
	for _, r := range rows {
		cells, l := of(r)
		t.Add(append(cells, formatRate(l.Cost), formatRate(l.Reads), formatRate(l.Writes),
			terminal.Size(int64(l.Bytes)), formatRate(l.Throttled), formatRate(l.Failed))...)
	}
	fmt.Fprintln(out)
	t.Print(out)
}

func formatRate(perSecond float64) string {
	switch {
	case perSecond == 0 || perSecond >= 100:
		return strconv.FormatFloat(perSecond, 'f', 0, 64)
	case perSecond < 0.1:
		return "<0.1"
	}
	return strconv.FormatFloat(perSecond, 'f', 1, 64)
}

func quoted(text string) string { return terminal.Quote([]byte(text)) }
