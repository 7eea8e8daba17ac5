package admincmd

import (
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// NewMemberCommand returns "kvorum member" and its subcommands.
func NewMemberCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "member",
		Short: "List and change the members of the cluster",
		Long: `List and change the members of the cluster. To check the health of the members, use
"kvorum status". See docs/operations/clustering.md for the procedures.`,
		Example: "  kvorum member list\n  kvorum member add node4 --peer-urls " +
			"http://10.0.0.4:2380\n  kvorum member replace node3 http://10.0.0.9:2380",
		Args: cmdutil.SuggestCommands,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newMemberListCommand(), newMemberAddCommand(), newMemberRemoveCommand(),
		newMemberUpdateCommand(), newMemberPromoteCommand(), newMemberReplaceCommand(),
		newMemberRepairCommand())
	return cmd
}

type memberListCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
	stale   bool
}

func newMemberListCommand() *cobra.Command {
	c := &memberListCommand{}
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the members and their URLs",
		Long: `List the members of the cluster with a linearizable read. With --stale, the member responds from
its local data, which also works without a quorum.`,
		Example: `  kvorum member list
  kvorum member list -o json`,
		Args: cmdutil.ExactArgs(),
		RunE: c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	cmd.Flags().BoolVar(&c.stale, "stale", false,
		"read from the member's local data, which may be out of date")
	return cmd
}

func (c *memberListCommand) run(cmd *cobra.Command, _ []string) error {
	conn, ctx, done, err := c.connect.Open(cmd.Context())
	if err != nil {
		return err
	}
	defer done()
	resp, err := conn.MemberList(ctx, !c.stale)
	if err != nil {
		return fmt.Errorf("member list: %w", err)
	}
	memberops.Sort(resp.Members)
	if c.output.JSON() {
		return terminal.PrintJSON(cmd.OutOrStdout(),
			memberops.List(memberops.FromEtcdList(resp.Members)))
	}
	printMembers(cmd.OutOrStdout(), resp)
	return nil
}

func printMembers(out io.Writer, resp *pb.MemberListResponse) {
	var t terminal.Table
	t.Add("ID", "NAME", "PEER URLS", "CLIENT URLS", "LEARNER")
	for _, m := range resp.Members {
		name := memberops.Name(m.Name)
		if added := memberspb.AddedName(m); added != "" {
			name = added + " " + name
		}
		t.Add(memberops.ID(m.ID), name, strings.Join(m.PeerURLs, ","),
			strings.Join(m.ClientURLs, ","), strconv.FormatBool(memberspb.Learns(m)))
	}
	t.Print(out)
}
