package leasecmd

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/session"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// NewLeaseCommand returns "kvorum lease" and its subcommands.
func NewLeaseCommand() *cobra.Command {
	return cmdutil.NewParentCommand("lease", "Grant, renew and revoke leases",
		`Manage leases. A key that is attached to a lease (kvorum put --lease) is deleted when the lease is
revoked or expires. A lease expires when its TTL elapses without a keep-alive. Lease IDs are
hexadecimal. In the JSON form of a key, the ID is in the field lease_id.`,
		`  kvorum lease grant 60
  kvorum lease list`,
		newLeaseGrantCommand(), newLeaseRevokeCommand(), newLeaseKeepAliveCommand(),
		newLeaseTTLCommand(), newLeaseListCommand())
}

func newLeaseGrantCommand() *cobra.Command {
	var id string
	c := &cmdutil.Simple{Do: func(
		_ *cmdutil.Simple, ctx context.Context, conn *client.Client, args []string,
	) (*cmdutil.Result, error) {
		ttl, err := kvtext.ParseTTL(args[0])
		req := &pb.LeaseGrantRequest{TTL: ttl}
		if err == nil && id != "" {
			req.ID, err = kvtext.ParseLease(id)
		}
		if err != nil {
			return nil, err
		}
		resp, err := conn.LeaseGrant(ctx, req)
		if err != nil {
			return nil, fmt.Errorf("lease grant: %w", err)
		}
		l := jsonLease{ID: kvtext.LeaseID(resp.ID)}
		l.TTLSeconds, l.GrantedSeconds = &resp.TTL, &resp.TTL
		line := fmt.Sprintf("lease %s granted, TTL %d s", l.ID, resp.TTL)
		return &cmdutil.Result{Object: l, Lines: []string{line}}, nil
	}}
	cmd := c.Command("grant TTL", "Grant a lease",
		`Grant a lease and print its ID and granted TTL. TTL is a number of seconds or a duration such as
10m. The cluster raises a TTL that is shorter than 1.5 election timeouts.`,
		`  kvorum lease grant 60
  kvorum put --lease $(kvorum lease grant 10m -o json | jq -r .id) session alive`,
		"TTL")
	cmd.Flags().StringVar(&id, "id", "",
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

func newLeaseRevokeCommand() *cobra.Command {
	c := &cmdutil.Simple{Do: func(
		_ *cmdutil.Simple, ctx context.Context, conn *client.Client, args []string,
	) (*cmdutil.Result, error) {
		id, err := kvtext.ParseLease(args[0])
		if err != nil {
			return nil, err
		}
		resp, err := conn.LeaseRevoke(ctx, id)
		if err != nil {
			return nil, fmt.Errorf("lease revoke %s: %w", args[0], err)
		}
		object := map[string]int64{"revision": resp.GetHeader().GetRevision()}
		return &cmdutil.Result{Object: object, Lines: []string{"OK"}}, nil
	}}
	return c.Command("revoke ID", "Revoke a lease and delete its keys",
		"Revoke a lease. All keys attached to it are deleted in a single revision.",
		`  kvorum lease revoke 7587862094606155`, "ID")
}

func newLeaseTTLCommand() *cobra.Command {
	var keys bool
	c := &cmdutil.Simple{Do: func(
		_ *cmdutil.Simple, ctx context.Context, conn *client.Client, args []string,
	) (*cmdutil.Result, error) {
		id, err := kvtext.ParseLease(args[0])
		if err != nil {
			return nil, err
		}
		resp, err := conn.LeaseTimeToLive(ctx, id, keys)
		if err != nil {
			return nil, fmt.Errorf("lease ttl %s: %w", args[0], err)
		}
		if resp.TTL < 0 {
			return nil, progname.Errorf("lease ttl %s: lease not found: it expired, was revoked "+
				"or was never granted (\"kvorum lease list\" shows the active leases)%s", args[0],
				kvtext.RoundingHint(args[0]))
		}
		return ttlResult(resp), nil
	}}
	cmd := c.Command("ttl ID", "Show the remaining time of a lease",
		`Show the remaining and granted TTL of a lease in seconds, as tracked by the leader. The command
fails if the lease does not exist or has expired.`,
		`  kvorum lease ttl 7587862094606155
  kvorum lease ttl 7587862094606155 --keys`, "ID")
	cmd.Flags().BoolVar(&keys, "keys", false, "also show the keys that are attached to the lease")
	return cmd
}

func ttlResult(resp *pb.LeaseTimeToLiveResponse) *cmdutil.Result {
	l := jsonLease{
		ID: kvtext.LeaseID(resp.ID), TTLSeconds: &resp.TTL, GrantedSeconds: &resp.GrantedTTL,
	}
	lines := []string{fmt.Sprintf("lease %s, %d s left of %d s", l.ID, resp.TTL, resp.GrantedTTL)}
	for _, key := range resp.Keys {
		var k jsonKey
		k.Key, k.KeyBase64 = terminal.JSONBytes(key)
		l.Keys, lines = append(l.Keys, k), append(lines, terminal.Quote(key))
	}
	return &cmdutil.Result{Object: l, Lines: lines}
}

func newLeaseListCommand() *cobra.Command {
	c := &cmdutil.Simple{Do: func(
		_ *cmdutil.Simple, ctx context.Context, conn *client.Client, _ []string,
	) (*cmdutil.Result, error) {
		resp, err := conn.LeaseLeases(ctx)
		if err != nil {
			return nil, fmt.Errorf("lease list: %w", err)
		}
		list, lines := []jsonLease{}, []string{}
		for _, l := range resp.Leases {
			id := kvtext.LeaseID(l.ID)
			list, lines = append(list, jsonLease{ID: id}), append(lines, id)
		}
		return &cmdutil.Result{Object: list, Lines: lines}, nil
	}}
	return c.Command("list", "List all leases",
		"List the IDs of all leases, one per line.",
		`  kvorum lease list`)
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
