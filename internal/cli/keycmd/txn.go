package keycmd

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

type txnCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
	file    string
	asJSON  bool
	yes     bool
}

// NewTxnCommand returns "kvorum txn".
func NewTxnCommand() *cobra.Command {
	c := &txnCommand{}
	cmd := &cobra.Command{
		Use:   "txn [--file FILE]",
		Short: "Execute a transaction",
		Long: `Execute a transaction atomically, in one revision. If all comparisons are true, the operations under
"then" run; otherwise, those under "else" run. The transaction is read from standard input or
--file, with one comparison or operation per line. Each of the three sections is optional.

  if
    mod "key" = 7                  # target, key, operator and operand
    value "a\x00b" != "plain"      # words are bare, or quoted like Go strings
    version config/ > 0 --prefix   # must be true for every key in the range
  then
    put key "value"   # --lease ID --prev-kv
    get key           # --prefix --from-key --range-end K --limit N --rev N --keys-only --count-only
    del key           # --prefix --from-key --range-end K --prev-kv
  else
    get key

The targets are value, version, create, mod and lease. The operators are =, !=, < and >. A word
that starts with # begins a comment. A word in single quotes has no escape sequences. A del of all
keys requires a confirmation on a terminal, or --yes.

etcdctl's format is also accepted: three blocks separated by empty lines, with comparisons such as
mod("key") = "7". With --json, the input is an etcd TxnRequest in JSON, with keys and values in
base64; this format also supports nested transactions.

The output is SUCCESS or FAILURE, depending on the branch taken, followed by the result of each
operation. The exit status is 0 for both branches.`,
		Example: `  printf 'if\n version lock = 0\nthen\n put lock me\nelse\n get lock\n' | kvorum txn
  kvorum txn --file change.txn -o json`,
		Args: cmdutil.ExactArgs(),
		RunE: c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	cmd.Flags().StringVarP(&c.file, "file", "f", "-",
		`file to read the transaction from ("-": standard input)`)
	cmd.Flags().BoolVar(&c.asJSON, "json", false, "parse the input as an etcd TxnRequest in JSON")
	cmd.Flags().BoolVar(&c.yes, "yes", false,
		"skip the confirmation prompts; required to delete all keys without a terminal")
	for _, name := range []string{"interactive", "i"} {
		cmdutil.InsteadOfFlag(cmd, name, "omit it; the transaction is read from standard input")
	}
	return cmd
}

func (c *txnCommand) run(cmd *cobra.Command, _ []string) error {
	text, err := readInput(cmd, c.file)
	if err != nil {
		return fmt.Errorf("txn: failed to read the transaction: %w", err)
	}
	req, err := c.parse(text)
	if err != nil {
		return usage.Errorf("txn: %w", err)
	}
	if kvtext.DeletesAllKeys(req) {
		if err := cmdutil.Confirm(cmd, c.yes, kvtext.DeleteAllWarning); err != nil {
			return err
		}
	}
	conn, err := c.connect.Client()
	if err != nil {
		return err
	}
	defer conn.Close()
	err = warnIfCompactedSoon(cmd, conn, c.connect.Timeout, c.yes, kvtext.Deletes(req)...)
	if err != nil {
		return fmt.Errorf("txn: %w", err)
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), c.connect.Timeout)
	defer cancel()
	resp, err := conn.Txn(ctx, req)
	if err != nil {
		return fmt.Errorf("txn: %w", err)
	}
	if c.output.JSON() {
		return terminal.PrintJSON(cmd.OutOrStdout(), kvtext.TxnJSON(resp))
	}
	kvtext.PrintTxn(cmd.OutOrStdout(), resp)
	return nil
}

func (c *txnCommand) parse(text []byte) (*pb.TxnRequest, error) {
	text = textutil.DecodeBOM(text)
	if !c.asJSON {
		return kvtext.ParseTxn(string(text))
	}
	// An operation consists of two objects. Keys and values are in base64, which has no braces.
	if bytes.Count(text, []byte("{")) > 2*kvtext.MaxTxnItems+1 {
		return nil, kvtext.ErrTxnTooLong
	}
	req := new(pb.TxnRequest)
	if err := protojson.Unmarshal(text, req); err != nil {
		// protojson deliberately varies the whitespace in its error messages.
		return nil, fmt.Errorf("the input is not a valid TxnRequest in JSON: %.300s",
			strings.ReplaceAll(err.Error(), "\u00a0", " "))
	}
	return req, nil
}
