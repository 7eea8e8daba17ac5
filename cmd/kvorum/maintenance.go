package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cli/clientflags"
	"github.com/kvorum/kvorum/internal/cli/memberops"
	"github.com/kvorum/kvorum/internal/cli/suggest"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// simpleCommand is a command that connects to the cluster, calls do and prints the result. It
// provides the connection and output flags.
type simpleCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
	do      func(
		c *simpleCommand, ctx context.Context, conn *client.Client, args []string,
	) (*commandResult, error)
}

// commandResult is the output of a simpleCommand: object with -o json, otherwise lines followed by
// table.
type commandResult struct {
	object any
	table  terminal.Table
	lines  []string
	failed bool // the output reports a failure; exit with status 1
}

func (c *simpleCommand) command(use, short, long, example string, names ...string) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short, Long: long, Example: example, Args: suggest.Exact(names...),
		RunE: c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	return cmd
}

func (c *simpleCommand) run(cmd *cobra.Command, args []string) error {
	conn, ctx, done, err := c.connect.Open(cmd.Context())
	if err != nil {
		return err
	}
	defer done()
	res, err := c.do(c, ctx, conn, args)
	if err != nil {
		return err
	}
	if c.output.JSON() {
		err = terminal.PrintJSON(cmd.OutOrStdout(), res.object)
	} else {
		for _, line := range res.lines {
			fmt.Fprintln(cmd.OutOrStdout(), line)
		}
		res.table.Print(cmd.OutOrStdout())
	}
	if err == nil && res.failed {
		return reportedError{}
	}
	return err
}

// members returns a function that connects to individual members with the TLS settings and
// credentials from the flags.
func (c *simpleCommand) members() memberops.Open { return c.connect.ClientOf }

// jsonCompact is the output of compact -o json.
type jsonCompact struct {
	Revision  int64 `json:"revision"`
	Compacted int64 `json:"compacted"`
}

func newCompactCommand() *cobra.Command {
	var cluster clusterFlag
	c := &simpleCommand{
		do: func(
			_ *simpleCommand, ctx context.Context, conn *client.Client, args []string,
		) (*commandResult, error) {
			revision, err := strconv.ParseInt(args[0], 10, 64)
			if err != nil {
				return nil, usageErrorf("invalid REVISION %q: expected an integer", args[0])
			}
			current, err := cluster.compact(ctx, conn, revision)
			if err != nil {
				failure := fmt.Errorf("compact %d: %w", revision, err)
				if errors.Is(rpctypes.Error(err), rpctypes.ErrCompacted) {
					failure = hintedError{failure, ": the history before it is already discarded"}
				}
				return nil, failure
			}
			return &commandResult{
				object: jsonCompact{Revision: current, Compacted: revision},
				lines:  []string{fmt.Sprintf("compacted revision %d", revision)},
			}, nil
		},
	}
	return cluster.add(c.command("compact REVISION", "Compact the history before a revision",
		`Discard the history before REVISION. Older revisions can no longer be read; the current value of
every key is kept. "kvorum status" shows the reduced database size immediately.

To find the current revision, run "kvorum status -o json".`,
		"  kvorum compact 1000\n  kvorum compact 1000 --cluster a", "REVISION"))
}

func newDefragCommand() *cobra.Command {
	c := &simpleCommand{
		do: func(
			c *simpleCommand, ctx context.Context, conn *client.Client, _ []string,
		) (*commandResult, error) {
			rows, failed, err := c.members().Each(ctx, conn,
				func(one *client.Client, _ *memberops.Result) error {
					_, err := one.Defragment(ctx)
					return err
				})
			if err != nil {
				return nil, fmt.Errorf("defrag: %w", err)
			}
			res := &commandResult{object: rows, failed: failed}
			res.table.Add("ENDPOINT", "ID", "RESULT")
			for _, r := range rows {
				result := "done"
				if r.Error != "" {
					result = r.Error
				}
				res.table.Add(r.Endpoint, r.ID, result)
			}
			return res, nil
		},
	}
	return c.command("defrag", "Reclaim the space of compacted revisions on all members",
		`Wait until every member has removed the compacted revisions from its database files.
Kvorum members also do this automatically after a compaction, and keep serving requests meanwhile.
A large database may need a longer --timeout.`,
		"  kvorum defrag")
}

func newHashKVCommand() *cobra.Command {
	var revision int64
	c := &simpleCommand{
		do: func(
			c *simpleCommand, ctx context.Context, conn *client.Client, _ []string,
		) (*commandResult, error) {
			rows, failed, err := c.members().Each(ctx, conn,
				func(one *client.Client, row *memberops.Result) error {
					resp, err := one.HashKV(ctx, revision)
					if err == nil {
						row.Checksum = &memberops.Checksum{
							Hash: resp.Hash, Revision: resp.HashRevision,
							CompactRevision: resp.CompactRevision,
						}
					}
					return err
				})
			if err != nil {
				return nil, fmt.Errorf("hashkv: %w", err)
			}
			res := &commandResult{object: rows, failed: failed}
			res.table.Add("ENDPOINT", "ID", "HASH", "REVISION", "COMPACTED", "ERROR")
			for _, r := range rows {
				if r.Checksum == nil {
					res.table.Add(r.Endpoint, r.ID, "-", "-", "-", r.Error)
					continue
				}
				res.table.Add(r.Endpoint, r.ID, fmt.Sprintf("%08x", r.Hash),
					strconv.FormatInt(r.Revision, 10), strconv.FormatInt(r.CompactRevision, 10))
			}
			return res, nil
		},
	}
	cmd := c.command("hashkv", "Show a hash of each member's key-value data",
		`Request a hash of the key-value data at a revision from every member. All members must report the
same hash for the same revision. Without --rev, each member uses its own latest revision, and these
can differ while the cluster is receiving writes.

The hash covers the keys as of that revision. Unlike etcd's, it excludes their earlier values.`,
		"  kvorum hashkv\n  kvorum hashkv --rev 1000")
	cmd.Flags().Int64Var(&revision, "rev", 0, "revision to hash (0: each member's latest revision)")
	return cmd
}

// transfereeID resolves a member name or ID. It consults the member list first, because a name such
// as "b" is also a valid hexadecimal ID.
func transfereeID(ctx context.Context, conn *client.Client, text string) (uint64, error) {
	list, err := conn.MemberList(ctx, true)
	if err != nil {
		return 0, fmt.Errorf("move-leader %s: %w", text, err)
	}
	m, err := memberops.Find(memberops.FromEtcdList(list.Members), text)
	if err == nil {
		return m.Id, nil
	}
	if id, notID := memberops.ParseID(text); notID == nil {
		return id, nil // the leader validates the ID
	}
	return 0, err
}

func newMoveLeaderCommand() *cobra.Command {
	c := &simpleCommand{
		do: func(
			c *simpleCommand, ctx context.Context, conn *client.Client, args []string,
		) (*commandResult, error) {
			to, err := transfereeID(ctx, conn, args[0])
			if err != nil {
				return nil, err
			}
			from, err := c.members().MoveLeader(ctx, conn, to)
			if err != nil {
				return nil, fmt.Errorf("move-leader %s: %w", args[0], transferError(err))
			}
			return &commandResult{
				object: map[string]string{"from": memberops.ID(from), "to": memberops.ID(to)},
				lines: []string{
					fmt.Sprintf("leadership transferred from %s to %s", memberops.ID(from),
						memberops.ID(to)),
				},
			}, nil
		},
	}
	return c.command("move-leader MEMBER",
		"Transfer leadership to another member, as etcdctl move-leader does",
		`Transfer leadership to a voting member, given by name or ID, and wait until that member is the
leader. The endpoints do not need to include the current leader.`,
		"  kvorum move-leader 8e9e05c52164694d", "MEMBER")
}
