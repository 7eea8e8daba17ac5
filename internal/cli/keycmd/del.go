package keycmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

type delCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
	keys    kvtext.Range
	prevKV  bool
	compact bool
	yes     bool
}

// NewDelCommand returns "kvorum del".
func NewDelCommand() *cobra.Command {
	c := &delCommand{}
	cmd := &cobra.Command{
		Use:   "del KEY",
		Short: "Delete a key or a range of keys",
		Long: `Delete a key, or a range of keys with --prefix, --from-key or --range-end, and print the number of
keys deleted. Deleting a key that does not exist is not an error.

An empty KEY with --prefix selects all keys in the cluster. The command then requires a
confirmation on a terminal, or --yes. With --prefix, it prints the command that restores the keys.

To free memory or space, pass --compact. It deletes the keys in batches instead of atomically, so it
also works when the memory budget is exceeded. It compacts the history of ALL keys, as "kvorum
compact" does, and requires the same permission.

If the deletion could not be undone, because of --compact or because autopilot needs the space, the
command first prints a warning. On a terminal, it then requires a confirmation, or --yes.`,
		Example: `  kvorum del greeting
  kvorum del --prefix users/ --prev-kv
  kvorum del --prefix events/ --compact`,
		Annotations: cmdutil.Traits(cmdutil.EmptyArguments),
		Args:        cmdutil.ExactArgs("KEY"),
		RunE:        c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	c.keys.Add(cmd.Flags())
	cmd.Flags().BoolVar(&c.prevKV, "prev-kv", false,
		"also print the deleted keys and values")
	cmd.Flags().BoolVar(&c.compact, "compact", false,
		"delete in batches, and discard the old revisions of all keys")
	cmd.Flags().BoolVar(&c.yes, "yes", false,
		"skip the confirmation prompts; required to delete all keys without a terminal")
	return cmd
}

func (c *delCommand) run(cmd *cobra.Command, args []string) error {
	if c.compact && c.prevKV {
		return usage.Errorf("--compact cannot be combined with --prev-kv: read the keys first")
	}
	key, err := c.keys.Read(args[0])
	if err != nil {
		return err
	}
	start, end, err := c.keys.Bounds(key)
	if err != nil {
		return err
	}
	all := kvtext.IsAllKeys(start, end)
	if all {
		warning := "This deletes all keys in the cluster at " +
			strings.Join(c.connect.List(), ",") + "."
		if err := cmdutil.Confirm(cmd, c.yes, warning); err != nil {
			return err
		}
	}
	kv, err := openSubtreeClient(&c.connect, cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	defer kv.conn.Close()
	if err := c.warn(cmd, kv, start, end); err != nil {
		return fmt.Errorf("del %s: %w", terminal.Quote([]byte(key)), err)
	}
	resp, err := c.deleteRange(cmd.Context(), kv, start, end)
	if err != nil {
		return fmt.Errorf("del %s: %w", terminal.Quote([]byte(key)), err)
	}
	if (all || c.keys.Prefix) && resp.Deleted > 0 && !c.compact {
		revision := resp.Header.Revision
		printUndo(cmd, &c.connect, kv.source(cmd.Context()), writes{
			prefixes: []string{key}, before: revision - 1, hasOneKeyEach: resp.Deleted == 1,
			revisions: subtree.Revisions{{First: revision, Last: revision}},
		})
	}
	if c.output.JSON() {
		return terminal.PrintJSON(cmd.OutOrStdout(), kvtext.DelJSON(resp))
	}
	kvtext.PrintDel(cmd.OutOrStdout(), resp)
	return nil
}

// warn reports a deletion that could not be undone.
func (c *delCommand) warn(cmd *cobra.Command, kv subtreeClient, start, end []byte) error {
	deletion := &pb.DeleteRangeRequest{Key: start, RangeEnd: end}
	if !c.compact {
		return warnIfCompactedSoon(cmd, kv.conn, kv.timeout, c.yes, deletion)
	}
	undo, err := checkUndo(cmd.Context(), kv.conn, kv.timeout, deletion)
	if err != nil || undo.Archived {
		return err
	}
	return warnOfNoUndo(cmd, c.yes, compactWarning)
}

func (c *delCommand) deleteRange(
	ctx context.Context, kv subtreeClient, start, end []byte,
) (*pb.DeleteRangeResponse, error) {
	if c.compact {
		return deleteAndCompact(ctx, kv, start, end)
	}
	ctx, cancel := context.WithTimeout(ctx, kv.timeout)
	defer cancel()
	return kv.conn.DeleteRange(ctx,
		&pb.DeleteRangeRequest{Key: start, RangeEnd: end, PrevKv: c.prevKV})
}
