package keycmd

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/bounded"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// maxStdinBytes limits the input that is read from standard input or a file. A member's default
// request size limit is much lower.
const maxStdinBytes = 64 << 20

type putCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
	keys    kvtext.Range
	prevKV  bool
	lease   string
	ifMod   int64 // required mod revision of the key; -1 for an unconditional put
}

// NewPutCommand returns "kvorum put".
func NewPutCommand() *cobra.Command {
	c := &putCommand{}
	cmd := &cobra.Command{
		Use:   "put KEY VALUE",
		Short: "Write a key",
		Long: `Write a key. The output OK means that a majority of the members have stored the write on disk.

If VALUE is "-", it is read unchanged from standard input. Put "--" before arguments that start
with a dash. For a compare-and-swap, set --if-mod to the mod_revision that "get -o json" reported.

If the request times out, the write may or may not have been applied, and the error states this.
Read the key to find out.`,
		Example: `  kvorum put greeting hello
  kvorum put picture - < picture.png
  kvorum put greeting hi --if-mod 7
  kvorum put -- number -1`,
		Annotations: cmdutil.Traits(cmdutil.EmptyArguments),
		Args:        cmdutil.ExactArgs("KEY", "VALUE"),
		RunE:        c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	c.keys.AddQuoted(cmd.Flags())
	cmd.Flags().StringVar(&c.lease, "lease", "",
		"hexadecimal ID of a lease to attach; "+
			"the key is deleted when the lease expires or is revoked")
	cmd.Flags().BoolVar(&c.prevKV, "prev-kv", false, "also print the previous value")
	cmd.Flags().Int64Var(&c.ifMod, "if-mod", -1,
		"write only if the key's mod revision equals this value (0: only if the key does not "+
			"exist; -1: always)")
	cmdutil.InsteadOfFlag(cmd, "ttl",
		"create a lease with kvorum lease grant, and pass its ID to --lease")
	return cmd
}

func (c *putCommand) run(cmd *cobra.Command, args []string) error {
	key, err := c.keys.Read(args[0])
	if err != nil {
		return err
	}
	if key == "" {
		return usage.Errorf("the key is empty: specify a key")
	}
	if c.ifMod < -1 {
		return usage.Errorf("invalid --if-mod %d: expected a revision, 0 or -1", c.ifMod)
	}
	var lease int64
	if c.lease != "" {
		if lease, err = kvtext.ParseLease(c.lease); err != nil {
			return err
		}
	}
	value := []byte(args[1])
	if args[1] == "-" {
		if value, err = readInput(cmd, "-"); err != nil {
			return fmt.Errorf("put: failed to read the value: %w", err)
		}
	}
	conn, ctx, done, err := c.connect.Open(cmd.Context())
	if err != nil {
		return err
	}
	defer done()
	req := &pb.PutRequest{Key: []byte(key), Value: value, Lease: lease, PrevKv: c.prevKV}
	var resp *pb.PutResponse
	if c.ifMod < 0 {
		resp, err = conn.Put(ctx, req)
	} else {
		resp, err = kvtext.PutOf(conn.Txn(ctx, kvtext.PutIf(req, c.ifMod)))
	}
	if err != nil {
		return fmt.Errorf("put %s: %w", terminal.Quote([]byte(key)), err)
	}
	if c.output.JSON() {
		return terminal.PrintJSON(cmd.OutOrStdout(), kvtext.PutJSON(resp))
	}
	kvtext.PrintPut(cmd.OutOrStdout(), resp)
	return nil
}

// readInput reads a file of at most maxStdinBytes, or standard input if name is "-".
func readInput(cmd *cobra.Command, name string) ([]byte, error) {
	return procgroup.Interruptible(cmd.Context(), func() ([]byte, error) {
		if name != "-" {
			return bounded.ReadFile(name, maxStdinBytes)
		}
		data, err := bounded.ReadAll(cmd.InOrStdin(), maxStdinBytes)
		if errors.Is(err, bounded.ErrTooLarge) {
			err = fmt.Errorf("the input is %w: split it into several requests", err)
		}
		return data, err
	})
}
