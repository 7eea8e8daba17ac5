package admincmd

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// NewMemberCommand returns "kvorum member" and its subcommands.
func NewMemberCommand() *cobra.Command {
	return cmdutil.NewParentCommand("member", "List and change the members of the cluster",
		`List and change the members of the cluster. To check the health of the members, use
"kvorum status". See docs/operations/clustering.md for the procedures.`,
		"  kvorum member list\n  kvorum member add node4 --peer-urls "+
			"http://10.0.0.4:2380\n  kvorum member replace node3 http://10.0.0.9:2380",
		newMemberListCommand(), newMemberAddCommand(), newMemberRemoveCommand(),
		newMemberUpdateCommand(), newMemberPromoteCommand(), newMemberReplaceCommand(),
		newMemberRepairCommand())
}

func newMemberListCommand() *cobra.Command {
	var stale bool
	c := &cmdutil.Simple{Do: func(
		_ *cmdutil.Simple, ctx context.Context, conn *client.Client, _ []string,
	) (*cmdutil.Result, error) {
		resp, err := conn.MemberList(ctx, !stale)
		if err != nil {
			return nil, fmt.Errorf("member list: %w", err)
		}
		memberops.Sort(resp.Members)
		list := memberops.List(memberops.FromEtcdList(resp.Members))
		return &cmdutil.Result{Object: list, Table: memberTable(resp)}, nil
	}}
	cmd := c.Command("list", "List the members and their URLs",
		`List the members of the cluster with a linearizable read. With --stale, the member responds from
its local data, which also works without a quorum.`,
		`  kvorum member list
  kvorum member list -o json`)
	cmd.Flags().BoolVar(&stale, "stale", false,
		"read from the member's local data, which may be out of date")
	return cmd
}

func memberTable(resp *pb.MemberListResponse) (t terminal.Table) {
	t.Add("ID", "NAME", "PEER URLS", "CLIENT URLS", "LEARNER")
	for _, m := range resp.Members {
		name := memberops.Name(m.Name)
		if added := memberspb.AddedName(m); added != "" {
			name = added + " " + name
		}
		t.Add(memberops.ID(m.ID), name, strings.Join(m.PeerURLs, ","),
			strings.Join(m.ClientURLs, ","), strconv.FormatBool(memberspb.Learns(m)))
	}
	return t
}
