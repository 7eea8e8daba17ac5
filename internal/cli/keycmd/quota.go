package keycmd

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/keyspb"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// NewQuotaCommand returns "kvorum quota" and its subcommands.
func NewQuotaCommand() *cobra.Command {
	cmd := cmdutil.NewParentCommand("quota",
		"Limit the number and size of the keys under a prefix",
		`Limit the number and size of the keys under a prefix, so that one tenant cannot fill the database.

A write that would exceed a quota fails with etcd's error "database space exceeded". No alarm is
raised, and other prefixes are not affected. Deletes and writes that do not increase the usage
always succeed. If quotas are nested, a write must fit into all of them.`,
		`  kvorum quota set --prefix /a/ --max-keys 5
  kvorum quota list
  kvorum quota delete --prefix /a/`)
	list := &cmdutil.Simple{Do: listQuotas}
	cmd.AddCommand(newQuotaSetCommand(), newQuotaUpdateCommand(), newQuotaDeleteCommand(),
		list.Command("list", "List the quotas and their usage",
			`List the quotas and their usage. With authentication enabled, the list contains only the quotas
whose whole prefix the user may read. The ID identifies a quota in metrics.

The status "rejecting" means that the quota has space left, but too little for the last write.
REJECTED counts the rejected writes since the member started.`,
			"  kvorum quota list\n  kvorum quota list -o json"))
	return cmd
}

// prefixFlag is the required --prefix flag. An empty value requires a confirmation.
type prefixFlag struct {
	keys   kvtext.Range
	prefix string
	yes    bool
}

func (f *prefixFlag) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.prefix, "prefix", "",
		"key prefix of the quota (required; '' covers all keys)")
	flagcheck.AllowEmpty(cmd.Flags(), "prefix")
	cmd.Flags().BoolVar(&f.keys.Quoted, "quoted", false,
		"accept --prefix as a quoted Go string, the form in which binary prefixes are printed")
	cmd.Flags().BoolVar(&f.yes, "yes", false,
		"accept an empty --prefix without a confirmation prompt; required without a terminal")
}

func (f *prefixFlag) read(cmd *cobra.Command) ([]byte, error) {
	if !cmd.Flags().Changed("prefix") {
		return nil, usage.Errorf("--prefix is required: specify a key prefix, such as --prefix /a/")
	}
	prefix, err := f.keys.Read(f.prefix)
	if err == nil && prefix == "" {
		err = cmdutil.Confirm(cmd, f.yes,
			"The prefix is empty, so this changes the quota of all keys.")
	}
	return []byte(prefix), err
}

func newQuotaSetCommand() *cobra.Command {
	return new(quotaChange).command("set --prefix PREFIX",
		"Create or replace the quota of a prefix",
		`Create the quota of a prefix, or replace both of its limits. To remove an existing limit, set it to
0. To change only one limit, use "kvorum quota update". This requires the root role.

The size of a prefix is the total length of its keys and their current values. Old revisions do
not count. A limit may be below the current usage; no keys are deleted, but the prefix cannot grow.`,
		`  kvorum quota set --prefix /a/ --max-keys 5
  kvorum quota set --prefix /tenants/shop/ --max-keys 10000 --max-bytes 64MiB`)
}

func newQuotaUpdateCommand() *cobra.Command {
	return (&quotaChange{update: true}).command("update --prefix PREFIX",
		"Change a limit of an existing quota",
		"Change a limit of an existing quota, and keep the other one. This requires the root role.",
		"  kvorum quota update --prefix /a/ --max-keys 10")
}

// quotaChange implements quota set and, with update, quota update.
type quotaChange struct {
	update   bool
	cmd      *cobra.Command
	prefix   prefixFlag
	maxBytes string
	req      keyspb.QuotaSetRequest
}

func (c *quotaChange) command(use, short, long, example string) *cobra.Command {
	c.cmd = (&cmdutil.Simple{Do: c.run}).Command(use, short, long, example)
	c.prefix.add(c.cmd)
	c.cmd.Flags().Int64Var(&c.req.MaxKeys, "max-keys", 0, "maximum number of keys (0: no limit)")
	c.cmd.Flags().StringVar(&c.maxBytes, "max-bytes", "0",
		"maximum size of the keys and values, such as 4096, 64MiB or 1GB (0: no limit)")
	if c.update {
		c.cmd.Flags().Lookup("max-bytes").DefValue = ""
	}
	c.cmd.PreRunE = c.parse
	return c.cmd
}

func (c *quotaChange) parse(cmd *cobra.Command, _ []string) (err error) {
	if c.req.Prefix, err = c.prefix.read(cmd); err != nil {
		return err
	}
	if c.req.MaxBytes, err = budget.ParseSize(c.maxBytes); err != nil {
		return usage.Errorf("--max-bytes %q: %v", c.maxBytes, err)
	}
	if c.keeps("max-keys") != c.keeps("max-bytes") {
		return nil // the result depends on the current quota
	}
	return c.checkLimits()
}

func (c *quotaChange) keeps(flag string) bool { return c.update && !c.cmd.Flags().Changed(flag) }

func (c *quotaChange) checkLimits() error {
	if c.req.MaxKeys < 0 || c.req.MaxKeys == 0 && c.req.MaxBytes == 0 {
		return usage.Errorf("specify a positive --max-keys or --max-bytes; to remove a quota, " +
			"run \"kvorum quota delete\"")
	}
	return nil
}

func (c *quotaChange) run(
	_ *cmdutil.Simple, ctx context.Context, conn *client.Client, _ []string,
) (*cmdutil.Result, error) {
	list, err := conn.QuotaList(ctx, &keyspb.QuotaListRequest{})
	if err != nil {
		return nil, fmt.Errorf("quota %s: %w", c.cmd.Name(), err)
	}
	old := new(keyspb.Quota)
	matches := func(q *keyspb.Quota) bool { return bytes.Equal(q.Prefix, c.req.Prefix) }
	if i := slices.IndexFunc(list.Quotas, matches); i >= 0 {
		old = list.Quotas[i]
	} else if c.update {
		return nil, progname.Errorf("quota update: found no quota for prefix %q: check \"kvorum "+
			"quota list\" as root, or create one with \"kvorum quota set\"", c.req.Prefix)
	}
	if c.keeps("max-keys") {
		c.req.MaxKeys = old.MaxKeys
	}
	if c.keeps("max-bytes") {
		c.req.MaxBytes = old.MaxBytes
	}
	if err := cmp.Or(c.checkLimits(), c.checkOmitted(old)); err != nil {
		return nil, err
	}
	resp, err := conn.QuotaSet(ctx, &c.req)
	if err != nil {
		return nil, fmt.Errorf("quota %s: %w", c.cmd.Name(), err)
	}
	if prefix, ok := bytes.CutSuffix(c.req.Prefix, []byte("*")); ok && resp.Quota.Keys == 0 {
		progname.Fprintf(c.cmd.ErrOrStderr(), "kvorum: warning: * is not a wildcard, so this "+
			"quota covers no key; did you mean --prefix %q?\n", prefix)
	}
	return &cmdutil.Result{Object: quotaJSON(resp.Quota), Table: quotaTable(resp.Quota)}, nil
}

// checkOmitted returns an error if quota set would remove a limit that its flags do not mention.
func (c *quotaChange) checkOmitted(old *keyspb.Quota) error {
	for flag, limit := range map[string]int64{"max-keys": old.MaxKeys, "max-bytes": old.MaxBytes} {
		if limit > 0 && !c.update && !c.cmd.Flags().Changed(flag) {
			return usage.Errorf("the quota has the limit --%s %d, which this command omits: to "+
				"keep it, use \"kvorum quota update\"; to remove it, add --%[1]s 0", flag, limit)
		}
	}
	return nil
}

func newQuotaDeleteCommand() *cobra.Command {
	var prefix prefixFlag
	req := new(keyspb.QuotaDeleteRequest)
	c := &cmdutil.Simple{Do: func(
		_ *cmdutil.Simple, ctx context.Context, conn *client.Client, _ []string,
	) (*cmdutil.Result, error) {
		if _, err := conn.QuotaDelete(ctx, req); err != nil {
			return nil, fmt.Errorf("quota delete %s: %w", terminal.Quote(req.Prefix), err)
		}
		return &cmdutil.Result{Object: map[string]bool{"deleted": true}, Lines: []string{"OK"}}, nil
	}}
	cmd := c.Command("delete --prefix PREFIX", "Remove the quota of a prefix",
		"Remove the quota of a prefix. Its keys are not affected. This requires the root role.",
		"  kvorum quota delete --prefix /a/")
	prefix.add(cmd)
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) (err error) {
		req.Prefix, err = prefix.read(cmd)
		return err
	}
	return cmd
}

func listQuotas(
	_ *cmdutil.Simple, ctx context.Context, conn *client.Client, _ []string,
) (*cmdutil.Result, error) {
	resp, err := conn.QuotaList(ctx, &keyspb.QuotaListRequest{})
	if err != nil {
		return nil, fmt.Errorf("quota list: %w", err)
	}
	rows := []jsonQuota{}
	for _, q := range resp.Quotas {
		rows = append(rows, quotaJSON(q))
	}
	return &cmdutil.Result{Object: rows, Table: quotaTable(resp.Quotas...)}, nil
}

func quotaTable(quotas ...*keyspb.Quota) (t terminal.Table) {
	t.Add("PREFIX", "KEYS", "MAX KEYS", "SIZE", "MAX SIZE", "STATUS", "ID", "REJECTED")
	for _, q := range quotas {
		maxKeys, maxSize, status := "-", "-", memberops.QuotaStatus(q)
		if q.MaxKeys > 0 {
			maxKeys = strconv.FormatInt(q.MaxKeys, 10)
		}
		if q.MaxBytes > 0 {
			maxSize = terminal.Size(q.MaxBytes)
		}
		t.Add(terminal.Quote(q.Prefix), strconv.FormatInt(q.Keys, 10), maxKeys,
			terminal.Size(q.Bytes), maxSize, status, strconv.FormatInt(q.Id, 10),
			strconv.FormatInt(q.Rejected, 10))
	}
	return t
}

// jsonQuota is the output of quota set -o json, and an element of that of quota list.
type jsonQuota struct {
	ID           int64   `json:"id"`
	Prefix       *string `json:"prefix,omitempty"`
	PrefixBase64 *string `json:"prefix_base64,omitempty"`
	Keys         int64   `json:"keys"`
	MaxKeys      int64   `json:"max_keys"`
	Bytes        int64   `json:"bytes"`
	MaxBytes     int64   `json:"max_bytes"`
	Rejected     int64   `json:"rejected,omitempty"`
	Rejecting    bool    `json:"rejecting,omitempty"`
}

func quotaJSON(q *keyspb.Quota) jsonQuota {
	out := jsonQuota{
		ID: q.Id, Keys: q.Keys, MaxKeys: q.MaxKeys, Bytes: q.Bytes, MaxBytes: q.MaxBytes,
		Rejected: q.Rejected, Rejecting: q.Rejecting,
	}
	out.Prefix, out.PrefixBase64 = terminal.JSONBytes(q.Prefix)
	return out
}
