package keycmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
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
	stale         bool
}

// NewHistoryCommand returns "kvorum history".
func NewHistoryCommand() *cobra.Command {
	c := &historyCommand{}
	cmd := &cobra.Command{
		Use:   "history KEY",
		Short: "Show who changed a key, and when",
		Long: `List the changes of a key that have not been compacted, newest first. This includes deletes, so it
also works for a key that no longer exists. It requires read permission on the key.

  TIME    when a member received the request, in UTC
  USER    the authenticated user, "cert:" and the client certificate's name, or "-" for neither
  CLIENT  the address of the client's connection; "internal" for an expired lease

All three are "unknown" for a change that was migrated from etcd, or made before the cluster reached
feature level 1. The table shows the start of each value, and -o json shows whole values.

The exit status is 1 if the key has no retained changes.`,
		Example: `  kvorum history greeting
  kvorum history greeting --limit 1 -o json
  kvorum history greeting --before 120`,
		Args: cmdutil.ExactArgs("KEY"),
		RunE: c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	c.keys.AddQuoted(cmd.Flags())
	cmd.Flags().Int64Var(&c.limit, "limit", 100, "maximum number of changes to show (0: no limit)")
	cmd.Flags().Int64Var(&c.before, "before", 0,
		"show only the changes before this revision (0: start at the latest change)")
	cmd.Flags().BoolVar(&c.stale, "stale", false,
		"read from the member's local data, which may be out of date")
	return cmd
}

func (c *historyCommand) run(cmd *cobra.Command, args []string) error {
	key, err := c.keys.Read(args[0])
	switch {
	case err != nil:
		return err
	case key == "":
		return usage.Errorf("the key is empty: specify a key")
	case c.limit < 0 || c.before < 0:
		return usage.Errorf("--limit and --before must not be negative")
	}
	conn, err := c.connect.Client()
	if err != nil {
		return err
	}
	defer conn.Close()
	name := terminal.Quote([]byte(key))
	all, err := c.read(cmd.Context(), conn, key)
	if err != nil {
		return fmt.Errorf("history %s: %w", name, err)
	}
	switch {
	case c.output.JSON():
		if err := terminal.PrintJSON(cmd.OutOrStdout(), historyJSON(all)); err != nil {
			return err
		}
	case len(all.Changes) > 0:
		printHistory(cmd.OutOrStdout(), all.Changes)
	}
	switch n := len(all.Changes); {
	case n == 0 && all.CompactRevision > 0:
		return fmt.Errorf("history %s: no changes are retained: the history before revision %d "+
			"has been compacted", name, all.CompactRevision)
	case n == 0 && c.before > 0:
		return fmt.Errorf("history %s: no changes found before revision %d: omit --before to "+
			"show the latest changes", name, c.before)
	case n == 0:
		return fmt.Errorf("history %s: no changes found: specify a whole key, not a prefix; "+
			"\"kvorum get --prefix\" lists the keys under a prefix", name)
	case all.More && !c.output.JSON():
		fmt.Fprintf(cmd.ErrOrStderr(), "to show older changes, add --before %d\n",
			all.Changes[n-1].Revision)
	}
	return nil
}

// read reads pages until it has c.limit changes, and returns them as one response.
func (c *historyCommand) read(
	ctx context.Context, conn *client.Client, key string,
) (*keyspb.HistoryResponse, error) {
	req := &keyspb.HistoryRequest{
		Key: []byte(key), Before: c.before, Limit: cmp.Or(c.limit, math.MaxInt64),
		MaxValueBytes: historyValueBytes, Serializable: c.stale,
	}
	if c.output.JSON() {
		req.MaxValueBytes = math.MaxInt64
	}
	var changes []*keyspb.Change
	for {
		pageCtx, cancel := context.WithTimeout(ctx, c.connect.Timeout)
		page, err := conn.History(pageCtx, req)
		cancel()
		if err != nil {
			return nil, err
		}
		n := len(page.Changes)
		changes = append(changes, page.Changes...)
		if req.Limit -= int64(n); !page.More || req.Limit <= 0 || n == 0 {
			page.Changes = changes
			return page, nil
		}
		req.Before = page.Changes[n-1].Revision
	}
}

func printHistory(out io.Writer, changes []*keyspb.Change) {
	var t terminal.Table
	t.Add("REVISION", "TIME", "CHANGE", "USER", "CLIENT", "VALUE")
	for _, c := range changes {
		time, user, address := "unknown", "unknown", "unknown"
		if a := c.Attribution; a != nil {
			time, user, address = a.Time, userOf(a), a.Address
		}
		value := ""
		if !c.Deleted {
			value = terminal.Quote(c.Value)
		}
		if int64(len(c.Value)) < c.ValueBytes {
			value += "... (" + terminal.Size(c.ValueBytes) + ")"
		}
		t.Add(strconv.FormatInt(c.Revision, 10), time, changeKind(c), user, address, value)
	}
	t.Print(out)
}

func userOf(a *keyspb.Attribution) string {
	switch {
	case a.User != "":
		return terminal.Quote([]byte(a.User))
	case a.Certificate != "":
		return "cert:" + terminal.Quote([]byte(a.Certificate))
	}
	return "-"
}

func changeKind(c *keyspb.Change) string {
	switch cause := c.Attribution.GetCause(); {
	case cause == keyspb.CauseLeaseExpired:
		return "delete (lease expired)"
	case cause == keyspb.CauseLeaseRevoked:
		return "delete (lease revoked)"
	case c.Deleted:
		return "delete"
	}
	return "put"
}

// jsonHistory is the output of history -o json.
type jsonHistory struct {
	Changes         []jsonChange `json:"changes"`
	More            bool         `json:"more"`
	CompactRevision int64        `json:"compact_revision"`
}

type jsonChange struct {
	Type        string              `json:"type"`
	Revision    int64               `json:"revision"`
	Version     int64               `json:"version,omitempty"`
	Lease       string              `json:"lease,omitempty"`
	Value       *string             `json:"value,omitempty"`
	ValueBase64 *string             `json:"value_base64,omitempty"`
	Attribution *keyspb.Attribution `json:"attribution,omitempty"`
}

func historyJSON(resp *keyspb.HistoryResponse) jsonHistory {
	out := jsonHistory{
		Changes: []jsonChange{}, More: resp.More, CompactRevision: resp.CompactRevision,
	}
	for _, c := range resp.Changes {
		row := jsonChange{
			Type: "delete", Revision: c.Revision, Version: c.Version, Attribution: c.Attribution,
		}
		if !c.Deleted {
			row.Type = "put"
			row.Value, row.ValueBase64 = terminal.JSONBytes(c.Value)
		}
		if c.Lease != 0 {
			row.Lease = strconv.FormatUint(uint64(c.Lease), 16)
		}
		out.Changes = append(out.Changes, row)
	}
	return out
}
