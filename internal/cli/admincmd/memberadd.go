package admincmd

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

type memberAddCommand struct {
	connect     clientflags.Flags
	output      terminal.OutputFlag
	peerURLs    string
	autoPromote bool
}

func newMemberAddCommand() *cobra.Command {
	c := &memberAddCommand{}
	cmd := &cobra.Command{
		Use:   "add NAME --peer-urls URLS",
		Short: "Add a member to the cluster",
		Long: `Add a member to the cluster and print the commands that start it. The new member joins as a learner,
so it does not vote or count toward the quorum. It is promoted automatically once it has caught up.
With --auto-promote=false, it remains a learner until you run "kvorum member promote".

A member that is started with --join adds itself and does not need this command.`,
		Example: `  kvorum member add node4 --peer-urls http://10.0.0.4:2380
  kvorum member add spare --peer-urls http://10.0.0.5:2380 --auto-promote=false`,
		Args: cmdutil.ExactArgs("NAME"),
		RunE: c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	cmd.Flags().StringVar(&c.peerURLs, "peer-urls", "",
		"comma-separated peer URLs of the new member")
	cmd.Flags().BoolVar(&c.autoPromote, "auto-promote", true,
		"promote the learner to a voting member once it has caught up")
	return cmd
}

// MemberAddResult is the output of member add -o json.
type MemberAddResult struct {
	ClusterID string             `json:"cluster_id"`
	Member    memberops.Member   `json:"member"`
	Members   []memberops.Member `json:"members"`
	// Start and StartEtcd are the command lines that start the member, for kvorum serve and for
	// etcd.
	Start     []string `json:"start"`
	StartEtcd []string `json:"start_etcd"`
}

func (c *memberAddCommand) run(cmd *cobra.Command, args []string) error {
	name := args[0]
	switch {
	case strings.ContainsAny(name, "=,/\\") || name == "":
		return usage.Errorf("invalid NAME %q: must not be empty or contain =, commas or slashes",
			name)
	case c.peerURLs == "":
		return usage.Errorf(
			"member add requires --peer-urls http://host:port, the peer URL of the new member")
	}
	peerURLs, err := memberops.PeerURLs(c.peerURLs)
	if err != nil {
		return usage.Errorf("--peer-urls: %w", err)
	}
	conn, ctx, done, err := c.connect.Open(cmd.Context())
	if err != nil {
		return err
	}
	defer done()
	req := &pb.MemberAddRequest{PeerURLs: peerURLs, IsLearner: !c.autoPromote}
	memberspb.SetAddedName(req, name)
	resp, err := conn.MemberAdd(ctx, req)
	if err != nil {
		return errhint.Member("member add "+name, err)
	}
	added, members := memberops.FromEtcd(resp.Member), memberops.FromEtcdList(resp.Members)
	s := memberops.StartCommandsFor(name, added, members)
	if c.output.JSON() {
		return terminal.PrintJSON(cmd.OutOrStdout(), MemberAddResult{
			ClusterID: memberops.ID(resp.Header.GetClusterId()), Member: memberops.Of(added),
			Members: memberops.List(members), Start: s.Kvorum, StartEtcd: s.Etcd,
		})
	}
	out := cmd.OutOrStdout()
	fmt.Fprintf(out, "Member %s added to cluster %s%s.\n\n", memberops.ID(added.Id),
		memberops.ID(resp.Header.GetClusterId()), c.promotionNote())
	s.Print(out)
	return nil
}

// promotionNote describes how the new member becomes a voter.
func (c *memberAddCommand) promotionNote() string {
	if c.autoPromote {
		return " as a learner; it will be promoted automatically once it has caught up"
	}
	return progname.Adapt(
		" as a learner; once it has caught up, promote it with \"kvorum member promote\"")
}
