package keycmd

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

var sortTargets = map[string]pb.RangeRequest_SortTarget{
	"key": pb.RangeRequest_KEY, "version": pb.RangeRequest_VERSION,
	"create": pb.RangeRequest_CREATE,
	"mod":    pb.RangeRequest_MOD, "value": pb.RangeRequest_VALUE,
}

var sortOrders = map[string]pb.RangeRequest_SortOrder{
	"": pb.RangeRequest_NONE, "ascend": pb.RangeRequest_ASCEND, "descend": pb.RangeRequest_DESCEND,
}

type getCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
	keys    kvtext.Range
	at      readAtFlags
	limit   int64
	keysOnly, countOnly,
	stale bool
	sortBy, order string
}

// NewGetCommand returns "kvorum get".
func NewGetCommand() *cobra.Command {
	c := &getCommand{}
	cmd := &cobra.Command{
		Use:   "get KEY",
		Short: "Read a key or a range of keys",
		Long: `Read a key, or a range of keys with --prefix, --from-key or --range-end.

A single value is written unchanged to a file or a pipe. On a terminal, it is followed by a newline
and control characters are escaped. A range is printed with one line per key: key, tab, value. In
these lines, keys and values that are not printable text appear as quoted Go strings; --quoted
accepts KEY in the same form. With -o json, a key or value that is not valid UTF-8 appears in
key_base64 or value_base64 instead of key or value.

The exit status is 1 if a single key does not exist. An empty range is not an error. A range in key
order is printed while it arrives, so check the exit status before you rely on the output.

Reads are linearizable on every member: a read reflects every write that was acknowledged before it
started. With --stale, a read is serializable, and also works without a quorum.` + momentHelp,
		Example: `  kvorum get greeting
  kvorum get --prefix users/ --limit 10 -o json
  kvorum get --prefix --keys-only
  kvorum get greeting --rev 7
  kvorum get --prefix /shop/ --at 14:03`,
		Annotations: cmdutil.Traits(cmdutil.EmptyArguments),
		Args:        cmdutil.KeyOrAll,
		RunE:        c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	c.keys.Add(cmd.Flags())
	c.at.add(cmd.Flags())
	cmd.Flags().Int64Var(&c.limit, "limit", 0, "maximum number of keys to return (0: no limit)")
	cmd.Flags().BoolVar(&c.keysOnly, "keys-only", false, "print keys without values")
	cmd.Flags().BoolVar(&c.countOnly, "count-only", false, "print only the number of keys")
	cmd.Flags().BoolVar(&c.stale, "stale", false,
		"read from the member's local data, which may be out of date")
	cmd.Flags().StringVar(&c.sortBy, "sort-by", "key",
		"sort target: key, version, create, mod or value")
	cmd.Flags().StringVar(&c.order, "order", "", "sort order: ascend or descend")
	cmdutil.InsteadOfFlag(cmd, "print-value-only", "omit it; a single value is printed without "+
		"its key (for the values of a range, use -o json)")
	return cmd
}

func (c *getCommand) request(key string) (*pb.RangeRequest, error) {
	start, end, err := c.keys.Bounds(key)
	if err != nil {
		return nil, err
	}
	target, ok := sortTargets[c.sortBy]
	if !ok {
		return nil, usage.Errorf(
			"invalid --sort-by %q: expected key, version, create, mod or value",
			c.sortBy)
	}
	order, ok := sortOrders[c.order]
	if !ok {
		return nil, usage.Errorf("invalid --order %q: expected ascend or descend", c.order)
	}
	if order == pb.RangeRequest_NONE && target != pb.RangeRequest_KEY {
		order = pb.RangeRequest_ASCEND
	}
	if c.limit < 0 {
		return nil, usage.Errorf("invalid --limit %d: must not be negative", c.limit)
	}
	if c.keysOnly && c.countOnly {
		return nil, usage.Errorf(
			"--keys-only and --count-only are mutually exclusive: specify only one of them")
	}
	return &pb.RangeRequest{
		Key: start, RangeEnd: end, Limit: c.limit, SortOrder: order,
		SortTarget:   target,
		Serializable: c.stale, KeysOnly: c.keysOnly, CountOnly: c.countOnly,
	}, nil
}

func (c *getCommand) run(cmd *cobra.Command, args []string) error {
	key, err := c.keys.Read(strings.Join(args, "")) // KEY is optional with --prefix
	if err != nil {
		return err
	}
	req, err := c.request(key)
	if err != nil {
		return err
	}
	at, err := c.at.moment()
	if err != nil {
		return err
	}
	list := &getList{command: c}
	resp, err := c.read(cmd, req, at, list)
	switch {
	case usage.Is(err):
		return err
	case err != nil:
		return fmt.Errorf("get %s: %w", terminal.Quote([]byte(key)), err)
	}
	if !list.hasStarted() {
		if err := c.print(cmd.OutOrStdout(), resp); err != nil {
			return fmt.Errorf("get: failed to print the result: %w", err)
		}
	}
	if resp.Count == 0 && !c.keys.IsRange() && !c.countOnly {
		if c.output.JSON() {
			return cmdutil.ReportedError{}
		}
		return fmt.Errorf("get: key %s not found%s", terminal.Quote([]byte(key)),
			cmdutil.PrefixHint([]byte(key)))
	}
	return nil
}

func (c *getCommand) print(out io.Writer, resp *pb.RangeResponse) error {
	if c.output.JSON() {
		return terminal.PrintJSON(out, kvtext.GetJSON(resp, !c.keysOnly))
	}
	return kvtext.Get{
		IsRange: c.keys.IsRange(), KeysOnly: c.keysOnly, CountOnly: c.countOnly,
	}.Print(out, resp)
}

// read uses etcd's API unless the moment is a time or has been compacted. If it starts list, the
// response lacks pairs.
func (c *getCommand) read(
	cmd *cobra.Command, req *pb.RangeRequest, at subtree.Moment, list *getList,
) (resp *pb.RangeResponse, err error) {
	if !at.Time.IsZero() {
		return list.readPast(cmd, req, at)
	}
	req.Revision = at.Revision
	isInKeyOrder := req.SortTarget == pb.RangeRequest_KEY &&
		req.SortOrder != pb.RangeRequest_DESCEND
	if c.keys.IsRange() && isInKeyOrder && !c.countOnly {
		resp, err = list.read(cmd, req)
	} else {
		resp, err = c.readAtOnce(cmd, req)
	}
	if list.hasStarted() || !errhint.Same(err, rpctypes.ErrGRPCCompacted) {
		return resp, err
	}
	resp, pastErr := list.readPast(cmd, req, at)
	if errors.Is(pastErr, subtree.ErrNoPast) {
		return nil, err
	}
	return resp, pastErr
}

func (c *getCommand) readAtOnce(
	cmd *cobra.Command, req *pb.RangeRequest,
) (*pb.RangeResponse, error) {
	conn, ctx, done, err := c.connect.Open(cmd.Context())
	if err != nil {
		return nil, err
	}
	defer done()
	return conn.Range(ctx, req)
}
