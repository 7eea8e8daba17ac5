package admincmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// jsonCompact is the output of compact -o json.
type jsonCompact struct {
	Revision  int64 `json:"revision"`
	Compacted int64 `json:"compacted"`
}

// NewCompactCommand returns "kvorum compact".
func NewCompactCommand() *cobra.Command {
	var cluster cmdutil.ClusterFlag
	c := &cmdutil.Simple{
		Do: func(
			_ *cmdutil.Simple, ctx context.Context, conn *client.Client, args []string,
		) (*cmdutil.Result, error) {
			revision, err := strconv.ParseInt(args[0], 10, 64)
			if err != nil {
				return nil, usage.Errorf("invalid REVISION %q: expected an integer", args[0])
			}
			current, err := compactCluster(ctx, &cluster, conn, revision)
			if err != nil {
				failure := fmt.Errorf("compact %d: %w", revision, err)
				if errors.Is(rpctypes.Error(err), rpctypes.ErrCompacted) {
					failure = cmdutil.HintedError{Err: failure,
						Hint: ": the history before it is " +
							"already discarded"}
				}
				return nil, failure
			}
			return &cmdutil.Result{
				Object: jsonCompact{Revision: current, Compacted: revision},
				Lines:  []string{fmt.Sprintf("compacted revision %d", revision)},
			}, nil
		},
	}
	cmd := cluster.Add(c.Command("compact REVISION", "Compact the history before a revision",
		`Discard the history before REVISION. Older revisions can no longer be read; the current value of
every key is kept.

Unless the cluster has an archive, "kvorum undo" can then no longer restore the keys that were
deleted or overwritten up to REVISION. To keep a copy of them, first run "kvorum snapshot save".

To find the current revision, run "kvorum status -o json".`,
		"  kvorum compact 1000\n  kvorum compact 1000 --cluster a", "REVISION"))
	cmdutil.InsteadOfFlag(cmd, "physical",
		"omit it, and then run kvorum defrag, which waits until the revisions are deleted")
	return cmd
}

// NewDefragCommand returns "kvorum defrag".
func NewDefragCommand() *cobra.Command {
	c := &cmdutil.Simple{
		Do: func(
			c *cmdutil.Simple, ctx context.Context, conn *client.Client, _ []string,
		) (*cmdutil.Result, error) {
			rows, err := c.Members().Each(ctx, conn,
				func(one *client.Client, _ *memberops.Result) error {
					_, err := one.Defragment(ctx)
					return err
				})
			if err != nil {
				return nil, fmt.Errorf("defrag: %w", err)
			}
			cause := memberops.Failures(rows)
			res := &cmdutil.Result{Object: rows, Failed: cause != nil, Cause: cause}
			res.Table.Add("ENDPOINT", "ID", "RESULT")
			for _, r := range rows {
				result := "done"
				if r.Error != "" {
					result = r.Error
				}
				res.Table.Add(r.Endpoint, r.ID, result)
			}
			return res, nil
		},
	}
	cmd := c.Command("defrag", "Reclaim the space of compacted revisions on all members",
		`Wait until every member has removed the compacted revisions from its database files.
Kvorum members also do this automatically after a compaction, and keep serving requests meanwhile.
A large database may need a longer --timeout.`,
		"  kvorum defrag")
	cmdutil.InsteadOfFlag(cmd, "cluster", "omit it; all members are defragmented")
	return cmd
}

// NewHashKVCommand returns "kvorum hashkv".
func NewHashKVCommand() *cobra.Command {
	var revision int64
	c := &cmdutil.Simple{
		Do: func(
			c *cmdutil.Simple, ctx context.Context, conn *client.Client, _ []string,
		) (*cmdutil.Result, error) {
			rows, err := c.Members().Each(ctx, conn,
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
			cause := memberops.Failures(rows)
			res := &cmdutil.Result{Object: rows, Failed: cause != nil, Cause: cause}
			res.Table.Add("ENDPOINT", "ID", "HASH", "REVISION", "COMPACTED", "ERROR")
			for _, r := range rows {
				if r.Checksum == nil {
					res.Table.Add(r.Endpoint, r.ID, "-", "-", "-", r.Error)
					continue
				}
				res.Table.Add(r.Endpoint, r.ID, fmt.Sprintf("%08x", r.Hash),
					strconv.FormatInt(r.Revision, 10), strconv.FormatInt(r.CompactRevision, 10))
			}
			return res, nil
		},
	}
	cmd := c.Command("hashkv", "Show a hash of each member's key-value data",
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

// NewMoveLeaderCommand returns "kvorum move-leader".
func NewMoveLeaderCommand() *cobra.Command {
	c := &cmdutil.Simple{
		Do: func(
			c *cmdutil.Simple, ctx context.Context, conn *client.Client, args []string,
		) (*cmdutil.Result, error) {
			to, err := transfereeID(ctx, conn, args[0])
			if err != nil {
				return nil, err
			}
			from, err := c.Members().MoveLeader(ctx, conn, to)
			if err != nil {
				return nil, fmt.Errorf("move-leader %s: %w", args[0], transferError(err))
			}
			return &cmdutil.Result{
				Object: map[string]string{"from": memberops.ID(from), "to": memberops.ID(to)},
				Lines: []string{
					fmt.Sprintf("leadership transferred from %s to %s", memberops.ID(from),
						memberops.ID(to)),
				},
			}, nil
		},
	}
	cmd := c.Command("move-leader MEMBER",
		"Transfer leadership to another member, as etcdctl move-leader does",
		`Transfer leadership to a voting member, given by name or ID, and wait until that member is the
leader. The endpoints do not need to include the current leader.`,
		"  kvorum move-leader 8e9e05c52164694d", "MEMBER")
	cmd.Hidden = true // the help lists "kvorum leader"
	return cmd
}
