package raftadmincmd

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvorum/kvorum/internal/api/raftadmin/raftadminpb"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

const defaultAdminTimeout = 30 * time.Second

type raftadminCommand struct {
	connect       clientflags.Flags
	output        terminal.OutputFlag
	leader        bool
	healthService string
	txn, force    bool
	yes           bool
}

// NewRaftadminCommand returns "kvorum raftadmin".
func NewRaftadminCommand() *cobra.Command {
	c := &raftadminCommand{}
	cmd := &cobra.Command{
		Use:   "raftadmin TARGET COMMAND [ARGUMENT]...",
		Short: "Inspect and change Raft membership through the RaftAdmin service",
		Long: `Call a method of the RaftAdmin service on a member and wait for the operation to complete. The
command is compatible with the raftadmin tool of raft-grpc-example.

TARGET is the client address of a member, as host:port or a URL. With a comma-separated list, the
request goes to the first member that responds. With --leader, it goes to the leader, and the
command waits until there is one.

` + raftadminCommandsHelp() + `

Command names are also accepted in CamelCase, such as AddVoter. An id is a member's name or
hexadecimal ID. An address is a peer address (--listen-peer-urls); an application built on package
host has a single address for peers and clients. With a nonzero previous_index, a change is applied
only if the configuration has not changed since that index.

Requests are printed to standard error and the final response to standard output. See
docs/reference/raftadmin.md for details.`,
		Example: `  kvorum raftadmin localhost:2379 get_configuration
  kvorum raftadmin --leader multi:///localhost:2379,localhost:22379 add_voter nodeC localhost:32380 0
  kvorum raftadmin --leader multi:///localhost:2379,localhost:22379 leadership_transfer
  kvorum raftadmin localhost:2379 state -o json`,
		Annotations: cmdutil.Traits(cmdutil.EmptyArguments, cmdutil.CleansUp),
		Args:        raftadminArgs,
		RunE:        c.run,
	}
	cmd.Flags().BoolVar(&c.leader, "leader", false,
		"send the request to the leader, waiting for one if necessary")
	cmd.Flags().StringVar(&c.healthService, "health_check_service", raftadminpb.LeaderHealth,
		"gRPC health service name that identifies the leader for --leader")
	cmd.Flags().DurationVar(&c.connect.Timeout, "timeout", defaultAdminTimeout,
		"total timeout for reaching a member and completing the operation")
	cmd.Flags().BoolVar(&c.txn, "txn", false,
		`parse the data of apply_log as a transaction in the syntax of "kvorum txn" instead of as raw bytes`)
	cmd.Flags().BoolVar(&c.force, "force", false,
		"remove or demote a voter even if the cluster would lose its quorum")
	cmd.Flags().BoolVar(&c.yes, "yes", false,
		"let --txn delete all keys without a confirmation prompt; required without a terminal")
	c.output.Add(cmd)
	c.connect.AddSecurity(cmd)
	return cmd
}

func raftadminCommandsHelp() string {
	var t terminal.Table
	methods := Methods()
	for _, name := range Names() {
		m := methods[name]
		t.Add("  "+strings.TrimSpace(name+" "+Usage(m)),
			Help[string(m.Name())])
	}
	var b strings.Builder
	t.Print(&b)
	return strings.TrimRight(b.String(), "\n")
}

func raftadminArgs(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) > 0 && args[0] == "":
		return usage.Errorf("TARGET is empty: specify the address of a member")
	case len(args) >= 2:
		return nil
	}
	return usage.Errorf(
		"raftadmin requires TARGET and COMMAND, got %q; the commands are %s (see %s --help)", args,
		strings.Join(Names(), ", "), cmd.CommandPath())
}

// raftadminMethod looks up a method by its snake_case or CamelCase name.
func raftadminMethod(name string) (protoreflect.MethodDescriptor, error) {
	methods := Methods()
	for snake, m := range methods {
		if snake == name || string(m.Name()) == name {
			return m, nil
		}
	}
	return nil, usage.Errorf("unknown command %q%s (see kvorum raftadmin --help)", name,
		cmdutil.DidYouMean(SnakeCase(name), Names(), "",
			len(name)/2))
}

func (c *raftadminCommand) run(cmd *cobra.Command, args []string) error {
	method, err := raftadminMethod(args[1])
	if err != nil {
		return err
	}
	if c.connect.Timeout <= 0 {
		return usage.Errorf("invalid --timeout %v: must be a positive duration, such as 30s",
			c.connect.Timeout)
	}
	if c.txn {
		if method.Name() != "ApplyLog" || len(args) < 3 {
			return usage.Errorf("--txn requires the command apply_log and its data argument")
		}
		if args[2], err = c.txnBytes(cmd, args[2]); err != nil {
			return err
		}
	}
	req, err := NewRequest(method, args[2:])
	if err != nil {
		return err
	}
	members, err := Dial(args[0], c.connect.Config)
	if err != nil {
		return err
	}
	defer members.Close()
	out := &raftadminOutput{out: cmd.OutOrStdout(), log: cmd.ErrOrStderr(), json: c.output.JSON()}
	ctx, cancel := context.WithTimeout(cmd.Context(), c.connect.Timeout)
	defer cancel()
	if c.force {
		ctx = metadata.AppendToOutgoingContext(ctx, raftadminpb.ForceKey, "true")
	}
	call := Call{
		Members: members, Leader: c.leader, HealthService: c.healthService, Method: method,
		Request: req, Progress: out,
	}
	res, err := call.Do(ctx)
	if err != nil {
		return err
	}
	return out.printResponse(res)
}

// txnBytes parses a transaction in the syntax of kvorum txn and returns its protobuf encoding.
func (c *raftadminCommand) txnBytes(cmd *cobra.Command, text string) (string, error) {
	txn, err := kvtext.ParseTxn(text)
	if err != nil {
		return "", usage.Errorf("apply_log: %w (see kvorum txn --help for the syntax)", err)
	}
	if kvtext.DeletesAllKeys(txn) {
		if err := cmdutil.Confirm(cmd, c.yes, kvtext.DeleteAllWarning); err != nil {
			return "", err
		}
	}
	b, err := proto.Marshal(txn)
	return string(b), err
}

// raftadminOutput prints the final response to out, and requests and intermediate responses to log.
// It receives the progress reports of a Call.
type raftadminOutput struct {
	out, log io.Writer
	json     bool
}

// Waiting reports what the call is waiting for.
func (o *raftadminOutput) Waiting(what string) {
	progname.Fprintf(o.log, "kvorum: waiting for %s\n", what)
}

// Invoking prints a request.
func (o *raftadminOutput) Invoking(method protoreflect.Name, req proto.Message) {
	if !o.json {
		fmt.Fprintf(o.log, "Invoking %s(%s)\n", method, Text(req.ProtoReflect()))
	}
}

// Began prints the token of an operation that has started.
func (o *raftadminOutput) Began(future proto.Message) {
	if !o.json {
		fmt.Fprintf(o.log, "Response: %s\n", Text(future.ProtoReflect()))
	}
}

// printResponse prints the final response.
func (o *raftadminOutput) printResponse(resp proto.Message) error {
	m := resp.ProtoReflect()
	if o.json {
		return terminal.PrintJSON(o.out, JSON(m))
	}
	text, rows := Format(m)
	if rows != nil {
		fmt.Fprintln(o.out, "Response:")
		(&terminal.Table{Rows: rows}).Print(o.out)
		return nil
	}
	fmt.Fprintf(o.out, "Response: %s\n", text)
	return nil
}
