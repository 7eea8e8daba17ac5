package leasecmd

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/session"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// NewLeaseCommand returns "kvorum lease" and its subcommands.
func NewLeaseCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "lease",
		Short: "Grant, renew and revoke leases",
		Long: `Manage leases. A key that is attached to a lease (kvorum put --lease) is deleted when the lease is
revoked or expires. A lease expires when its TTL elapses without a keep-alive. Lease IDs are
hexadecimal. In the JSON form of a key, the ID is in the field lease_id.`,
		Example: `  kvorum lease grant 60
  kvorum lease list`,
		Args: cmdutil.SuggestCommands,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newLeaseGrantCommand(), newLeaseRevokeCommand(), newLeaseKeepAliveCommand(),
		newLeaseTTLCommand(), newLeaseListCommand())
	return cmd
}

type leaseGrantCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
	id      string
}

func newLeaseGrantCommand() *cobra.Command {
	c := &leaseGrantCommand{}
	cmd := &cobra.Command{
		Use:   "grant TTL",
		Short: "Grant a lease",
		Long: `Grant a lease and print its ID and granted TTL. TTL is a number of seconds or a duration such as
10m. The cluster raises a TTL that is shorter than 1.5 election timeouts.`,
		Example: `  kvorum lease grant 60
  kvorum put --lease $(kvorum lease grant 10m -o json | jq -r .id) session alive`,
		Args: cmdutil.ExactArgs("TTL"),
		RunE: c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	cmd.Flags().StringVar(&c.id, "id", "",
		"lease ID in hexadecimal (default: chosen by the cluster)")
	return cmd
}

// jsonLease is a lease in the -o json output of all lease commands. Fields that a command does not
// retrieve are omitted.
type jsonLease struct {
	ID string `json:"id"`
	// TTLSeconds is the remaining time, and GrantedSeconds the TTL that was granted.
	TTLSeconds     *int64    `json:"ttl_seconds,omitempty"`
	GrantedSeconds *int64    `json:"granted_seconds,omitempty"`
	Keys           []jsonKey `json:"keys,omitempty"`
}

// jsonKey is a key in JSON output. A key that is not valid UTF-8 is in key_base64.
type jsonKey struct {
	Key       *string `json:"key,omitempty"`
	KeyBase64 *string `json:"key_base64,omitempty"`
}

func (c *leaseGrantCommand) run(cmd *cobra.Command, args []string) error {
	ttl, err := kvtext.ParseTTL(args[0])
	if err != nil {
		return err
	}
	req := &pb.LeaseGrantRequest{TTL: ttl}
	if c.id != "" {
		if req.ID, err = kvtext.ParseLease(c.id); err != nil {
			return err
		}
	}
	conn, ctx, done, err := c.connect.Open(cmd.Context())
	if err != nil {
		return err
	}
	defer done()
	resp, err := conn.LeaseGrant(ctx, req)
	if err != nil {
		return fmt.Errorf("lease grant: %w", err)
	}
	out := cmd.OutOrStdout()
	if c.output.JSON() {
		return terminal.PrintJSON(out, jsonLease{
			ID: kvtext.LeaseID(resp.ID), TTLSeconds: &resp.TTL, GrantedSeconds: &resp.TTL,
		})
	}
	fmt.Fprintf(out, "lease %s granted, TTL %d s\n", kvtext.LeaseID(resp.ID), resp.TTL)
	return nil
}

type leaseRevokeCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
}

func newLeaseRevokeCommand() *cobra.Command {
	c := &leaseRevokeCommand{}
	cmd := &cobra.Command{
		Use:     "revoke ID",
		Short:   "Revoke a lease and delete its keys",
		Long:    "Revoke a lease. All keys attached to it are deleted in a single revision.",
		Example: `  kvorum lease revoke 7587862094606155`,
		Args:    cmdutil.ExactArgs("ID"),
		RunE:    c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	return cmd
}

func (c *leaseRevokeCommand) run(cmd *cobra.Command, args []string) error {
	id, err := kvtext.ParseLease(args[0])
	if err != nil {
		return err
	}
	conn, ctx, done, err := c.connect.Open(cmd.Context())
	if err != nil {
		return err
	}
	defer done()
	resp, err := conn.LeaseRevoke(ctx, id)
	if err != nil {
		return fmt.Errorf("lease revoke %s: %w", args[0], err)
	}
	if c.output.JSON() {
		return terminal.PrintJSON(cmd.OutOrStdout(), struct {
			Revision int64 `json:"revision"`
		}{resp.GetHeader().GetRevision()})
	}
	fmt.Fprintln(cmd.OutOrStdout(), "OK")
	return nil
}

type leaseTTLCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
	keys    bool
}

func newLeaseTTLCommand() *cobra.Command {
	c := &leaseTTLCommand{}
	cmd := &cobra.Command{
		Use:   "ttl ID",
		Short: "Show the remaining time of a lease",
		Long: `Show the remaining and granted TTL of a lease in seconds, as tracked by the leader. The command
fails if the lease does not exist or has expired.`,
		Example: `  kvorum lease ttl 7587862094606155
  kvorum lease ttl 7587862094606155 --keys`,
		Args: cmdutil.ExactArgs("ID"),
		RunE: c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	cmd.Flags().BoolVar(&c.keys, "keys", false, "also show the keys that are attached to the lease")
	return cmd
}

func (c *leaseTTLCommand) run(cmd *cobra.Command, args []string) error {
	id, err := kvtext.ParseLease(args[0])
	if err != nil {
		return err
	}
	conn, ctx, done, err := c.connect.Open(cmd.Context())
	if err != nil {
		return err
	}
	defer done()
	resp, err := conn.LeaseTimeToLive(ctx, id, c.keys)
	if err != nil {
		return fmt.Errorf("lease ttl %s: %w", args[0], err)
	}
	if resp.TTL < 0 {
		return fmt.Errorf("lease ttl %s: lease not found: it expired, was revoked or was never "+
			"granted (\"kvorum lease list\" shows the active leases)%s", args[0],
			kvtext.RoundingHint(args[0]))
	}
	return c.print(cmd.OutOrStdout(), resp)
}

func (c *leaseTTLCommand) print(out io.Writer, resp *pb.LeaseTimeToLiveResponse) error {
	if c.output.JSON() {
		l := jsonLease{
			ID: kvtext.LeaseID(resp.ID), TTLSeconds: &resp.TTL, GrantedSeconds: &resp.GrantedTTL,
		}
		for _, key := range resp.Keys {
			var k jsonKey
			k.Key, k.KeyBase64 = terminal.JSONBytes(key)
			l.Keys = append(l.Keys, k)
		}
		return terminal.PrintJSON(out, l)
	}
	fmt.Fprintf(out, "lease %s, %d s left of %d s\n", kvtext.LeaseID(resp.ID), resp.TTL,
		resp.GrantedTTL)
	for _, key := range resp.Keys {
		fmt.Fprintln(out, terminal.Quote(key))
	}
	return nil
}

type leaseListCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
}

func newLeaseListCommand() *cobra.Command {
	c := &leaseListCommand{}
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List all leases",
		Long:    "List the IDs of all leases, one per line.",
		Example: `  kvorum lease list`,
		Args:    cmdutil.ExactArgs(),
		RunE:    c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	return cmd
}

func (c *leaseListCommand) run(cmd *cobra.Command, _ []string) error {
	conn, ctx, done, err := c.connect.Open(cmd.Context())
	if err != nil {
		return err
	}
	defer done()
	resp, err := conn.LeaseLeases(ctx)
	if err != nil {
		return fmt.Errorf("lease list: %w", err)
	}
	list := make([]jsonLease, 0, len(resp.Leases))
	for _, l := range resp.Leases {
		list = append(list, jsonLease{ID: kvtext.LeaseID(l.ID)})
	}
	if c.output.JSON() {
		return terminal.PrintJSON(cmd.OutOrStdout(), list)
	}
	for _, l := range list {
		fmt.Fprintln(cmd.OutOrStdout(), l.ID)
	}
	return nil
}

type leaseKeepAliveCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
	once    bool
}

func newLeaseKeepAliveCommand() *cobra.Command {
	c := &leaseKeepAliveCommand{}
	cmd := &cobra.Command{
		Use:   "keep-alive ID",
		Short: "Keep a lease alive",
		Long: `Renew a lease three times per TTL until interrupted, and print a line for each renewal. The command
fails if the lease does not exist, or if no member responds for a full TTL.`,
		Example: `  kvorum lease keep-alive 7587862094606155
  kvorum lease keep-alive 7587862094606155 --once`,
		Args: cmdutil.ExactArgs("ID"),
		RunE: c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	cmd.Flags().BoolVar(&c.once, "once", false, "renew the lease once and exit")
	return cmd
}

func (c *leaseKeepAliveCommand) run(cmd *cobra.Command, args []string) error {
	id, err := kvtext.ParseLease(args[0])
	if err != nil {
		return err
	}
	conn, err := c.connect.Client()
	if err != nil {
		return err
	}
	defer conn.Close()
	out := cmd.OutOrStdout()
	if c.once {
		ctx, cancel := context.WithTimeout(cmd.Context(), c.connect.Timeout)
		defer cancel()
		ttl, err := session.Renew(ctx, conn, id)
		if err != nil {
			return fmt.Errorf("lease keep-alive %s: %w", args[0], err)
		}
		return c.print(out, id, ttl)
	}
	err = session.Keep(cmd.Context(), conn, id, c.connect.Timeout,
		func(ttl time.Duration) error { return c.print(out, id, ttl) })
	if cmd.Context().Err() != nil {
		return nil // interrupted
	}
	return fmt.Errorf("lease keep-alive %s: %w", args[0], err)
}

func (c *leaseKeepAliveCommand) print(out io.Writer, id int64, left time.Duration) error {
	ttl := int64(left / time.Second)
	if c.output.JSON() {
		return terminal.PrintJSON(out, jsonLease{ID: kvtext.LeaseID(id), TTLSeconds: &ttl})
	}
	_, err := fmt.Fprintf(out, "lease %s kept alive, TTL %d s\n", kvtext.LeaseID(id), ttl)
	return err
}
