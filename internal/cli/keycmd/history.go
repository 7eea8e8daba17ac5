package keycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/ops/moment"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// historyValueBytes is the number of bytes of each value that the table shows.
const historyValueBytes = 40

type historyCommand struct {
	connect       clientflags.Flags
	output        terminal.OutputFlag
	keys          kvtext.Range
	limit, before int64
	since, until  moment.Flag
	stale         bool
}

// NewHistoryCommand returns "kvorum history".
func NewHistoryCommand() *cobra.Command {
	c := &historyCommand{}
	cmd := &cobra.Command{
		Use:   "history KEY",
		Short: "Show who changed a key or a prefix, and when",
		Long: `List the changes of a key or a range of keys, newest first. This includes deletes, so
it also works for keys that no longer exist. It requires read permission on the keys. Without
--since, it lists only what has not been compacted.

  TIME    when a member received the request, in the local time zone; in UTC with -o json
  USER    the authenticated user, "cert:" and the client certificate's name, or "-" for neither
  CLIENT  the address of the client's connection; "internal" for an expired lease

All three are "unknown" for a change that was migrated from etcd, or made before the cluster reached
feature level 1. The table shows the start of each value, and -o json shows whole values.

A revision is never split. If it has more changes than --limit, or more than 20 in the table, it is
summarized in one row, which has the number of its puts and deletes, and the common prefix of their
keys. With -o json, that row has the type "summary". --limit 0 lists every change.

The exit status is 1 if no change is found.` + momentHelp,
		Example: `  kvorum history greeting
  kvorum history greeting --limit 1 -o json
  kvorum history /shop/ --prefix --since 2h
  kvorum history /shop/ --prefix --since 14:00 --until 14:05 --limit 0`,
		Annotations: cmdutil.Traits(cmdutil.EmptyArguments),
		Args:        cmdutil.KeyOrAll,
		RunE:        c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	c.keys.Add(cmd.Flags())
	cmd.Flags().Var(&c.since, "since", "show only the changes from this `moment` onward")
	cmd.Flags().Var(&c.until, "until", "show only the changes up to this `moment`")
	cmd.Flags().Int64Var(&c.limit, "limit", 100,
		"maximum number of rows; a large revision is summarized in one (0: list every change)")
	cmd.Flags().Int64Var(&c.before, "before", 0,
		"show only the changes before this revision (0: start at the latest change)")
	cmd.Flags().BoolVar(&c.stale, "stale", false,
		"read from the member's local data, which may be out of date")
	return cmd
}

func (c *historyCommand) run(cmd *cobra.Command, args []string) error {
	key, err := c.keys.Read(strings.Join(args, "")) // KEY is optional with --prefix
	switch {
	case err != nil:
		return err
	case key == "" && !c.keys.IsRange():
		return usage.Errorf("the key is empty: specify a key")
	case c.limit < 0 || c.before < 0:
		return usage.Errorf("--limit and --before must not be negative")
	}
	if err := checkOrder("--since", c.since, "--until", c.until); err != nil {
		return err
	}
	start, end, err := c.keys.Bounds(key)
	if err != nil {
		return err
	}
	kv, err := openSubtreeClient(&c.connect, cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	defer kv.conn.Close()
	var all *historyList
	if c.keys.IsRange() || c.hasSpan() {
		all, err = c.readRange(cmd, kv, start, end)
		if c.before > 0 && errhint.Same(err, rpctypes.ErrGRPCFutureRev) {
			c.before = 0 // every change precedes it
			all, err = c.readRange(cmd, kv, start, end)
		}
	} else {
		all, err = c.read(cmd.Context(), kv, key)
	}
	if err == nil {
		err = c.print(cmd, all)
	}
	if err != nil {
		return fmt.Errorf("history %s: %w", terminal.Quote([]byte(key)), err)
	}
	return nil
}

func (c *historyCommand) hasSpan() bool { return !c.since.IsZero() || !c.until.IsZero() }

// print returns an error if there are no changes.
func (c *historyCommand) print(cmd *cobra.Command, all *historyList) error {
	n := len(all.rows)
	switch {
	case c.output.JSON():
		if err := terminal.PrintJSON(cmd.OutOrStdout(), historyJSON(all)); err != nil {
			return err
		}
	case n > 0:
		printHistory(cmd.OutOrStdout(), all.rows, c.keys.IsRange())
		printSummaryHint(cmd.ErrOrStderr(), all.rows)
	}
	isCut := all.compactRevision > 0 && c.since.IsZero()
	const readArchive = "if the cluster has an archive, add --since to read older changes"
	switch {
	case n == 0 && isCut:
		return fmt.Errorf("no changes are retained: the history before revision %d has been "+
			"compacted; %s", all.compactRevision, readArchive)
	case n == 0 && c.before > 0:
		return fmt.Errorf("no changes found before revision %d: omit --before to show the "+
			"latest changes", c.before)
	case n == 0 && c.keys.IsRange():
		return errors.New("no changes found")
	case n == 0:
		return errors.New("no changes found: for the keys under a prefix, add --prefix")
	case c.output.JSON():
	case all.more:
		fmt.Fprintf(cmd.ErrOrStderr(), "to show older changes, add --before %d\n",
			all.rows[n-1].Revision)
	case isCut:
		fmt.Fprintf(cmd.ErrOrStderr(), "the history up to revision %d has been compacted; %s\n",
			all.compactRevision, readArchive)
	}
	return nil
}

func (c *historyCommand) maxValueBytes() int64 {
	if c.output.JSON() {
		return math.MaxInt64
	}
	return historyValueBytes
}

func describeGap(gap *keyspb.Gap) string {
	span := fmt.Sprintf("up to revision %d", gap.Last)
	if gap.First > 0 {
		span = "of revision " + subtree.Revisions{{First: gap.First, Last: gap.Last}}.String()
	}
	return "any changes " + span + " are missing: " + gap.Reason
}

// read reads pages until it has c.limit changes.
func (c *historyCommand) read(
	ctx context.Context, kv subtreeClient, key string,
) (*historyList, error) {
	req := &keyspb.HistoryRequest{
		Key: []byte(key), Before: c.before, Limit: cmp.Or(c.limit, math.MaxInt64),
		MaxValueBytes: c.maxValueBytes(), Serializable: c.stale,
	}
	all := &historyList{}
	for {
		page, err := kv.KeyHistory(ctx, req)
		if err != nil {
			return nil, err
		}
		n := len(page.Changes)
		for _, change := range page.Changes {
			all.rows = append(all.rows, historyRow{Change: change})
		}
		req.Limit -= int64(n)
		if !page.More || req.Limit <= 0 || n == 0 {
			all.more, all.compactRevision = page.More, page.CompactRevision
			return all, nil
		}
		req.Before = page.Changes[n-1].Revision
	}
}
