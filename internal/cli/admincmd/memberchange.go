package admincmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// jsonMemberChange is the -o json output of member remove, update and promote.
type jsonMemberChange struct {
	ClusterID string             `json:"cluster_id"`
	ID        string             `json:"id"`
	Members   []memberops.Member `json:"members"`
}

// memberChange is the response to a change of one member.
type memberChange struct {
	header  *pb.ResponseHeader
	members []*pb.Member
}

// changeMember resolves text to a member and calls change with its ID. The lines function produces
// the text output from the member ID, the cluster ID, and the member as it was before the change.
func changeMember(ctx context.Context, conn *client.Client, action, text string,
	change func(id uint64) (memberChange, error),
	lines func(id, cluster string, m *memberspb.Member) []string,
) (*cmdutil.Result, error) {
	list, err := conn.MemberList(ctx, true)
	if err != nil {
		return nil, fmt.Errorf("member %s: %w", action, err)
	}
	m, err := memberops.Find(memberops.FromEtcdList(list.Members), text)
	if err != nil {
		return nil, err
	}
	done, err := change(m.Id)
	if err != nil {
		return nil, errhint.Member("member "+action+" "+text, err)
	}
	object := jsonMemberChange{
		ClusterID: memberops.ID(done.header.GetClusterId()), ID: memberops.ID(m.Id),
		Members: memberops.List(memberops.FromEtcdList(done.members)),
	}
	return &cmdutil.Result{Object: object, Lines: lines(memberops.ID(m.Id), object.ClusterID, m)},
		nil
}

func newMemberRemoveCommand() *cobra.Command {
	c := &cmdutil.Simple{
		Do: func(
			_ *cmdutil.Simple, ctx context.Context, conn *client.Client, args []string,
		) (*cmdutil.Result, error) {
			return changeMember(ctx, conn, "remove", args[0],
				func(id uint64) (memberChange, error) {
					resp, err := conn.MemberRemove(ctx, id)
					return memberChange{resp.GetHeader(), resp.GetMembers()}, err
				}, func(id, cluster string, m *memberspb.Member) []string {
					lines := []string{
						fmt.Sprintf("Member %s removed from cluster %s.", id, cluster),
					}
					if m.Name != "" {
						lines = append(lines,
							progname.Adapt("Its process exits automatically with status 0, and "+
								"its data directory can be deleted. The ID cannot be reused: to "+
								"rejoin, add the member again with \"kvorum member add\"."))
					}
					return lines
				})
		},
	}
	return c.Command("remove MEMBER", "Remove a member from the cluster",
		`Remove a member by name, ID or peer URL, even one that has never started. Its process, if it is
running, exits with status 0. The removal is rejected if too few running members would remain for
a quorum.

To move a member to another machine, use "kvorum member replace", which never reduces the number of
members.`,
		"  kvorum member remove node3\n  kvorum member remove 8e9e05c52164694d", "MEMBER")
}

func newMemberPromoteCommand() *cobra.Command {
	c := &cmdutil.Simple{
		Do: func(
			_ *cmdutil.Simple, ctx context.Context, conn *client.Client, args []string,
		) (*cmdutil.Result, error) {
			return changeMember(ctx, conn, "promote", args[0],
				func(id uint64) (memberChange, error) {
					resp, err := conn.MemberPromote(ctx, id)
					return memberChange{resp.GetHeader(), resp.GetMembers()}, err
				}, func(id, cluster string, _ *memberspb.Member) []string {
					return []string{
						fmt.Sprintf("Member %s promoted to a voting member in cluster %s.", id,
							cluster),
					}
				})
		},
	}
	return c.Command("promote MEMBER", "Promote a learner to a voting member",
		`Promote a learner, given by name or ID, to a voting member. The learner must have caught up. A
member that was added with "kvorum member add" or started with --join is promoted automatically.`,
		"  kvorum member promote node4", "MEMBER")
}

type memberUpdateCommand struct {
	cmdutil.Simple
	peerURLs string
}

func newMemberUpdateCommand() *cobra.Command {
	c := &memberUpdateCommand{}
	c.Do = func(
		_ *cmdutil.Simple, ctx context.Context, conn *client.Client, args []string,
	) (*cmdutil.Result, error) {
		if c.peerURLs == "" {
			return nil,
				usage.Errorf("member update requires --peer-urls http://host:port, the new peer " +
					"URL of " +
					"the member")
		}
		peerURLs, err := memberops.PeerURLs(c.peerURLs)
		if err != nil {
			return nil, usage.Errorf("--peer-urls: %w", err)
		}
		return changeMember(ctx, conn, "update", args[0], func(id uint64) (memberChange, error) {
			resp, err := conn.MemberUpdate(ctx, id, peerURLs)
			return memberChange{resp.GetHeader(), resp.GetMembers()}, err
		}, func(id, cluster string, _ *memberspb.Member) []string {
			return []string{
				fmt.Sprintf("Member %s updated in cluster %s.", id, cluster),
				fmt.Sprintf("Restart it on its existing data directory with --listen-peer-urls "+
					"%s --initial-advertise-peer-urls %[1]s.",
					strings.Join(peerURLs, ",")),
			}
		})
	}
	cmd := c.Command("update MEMBER --peer-urls URLS", "Update the peer URLs of a member",
		`Update the peer URLs of a member, given by name or ID. Run this command before you move the member
to the new URLs. Client URLs need no update: a member publishes them when it starts.`,
		"  kvorum member update node3 --peer-urls http://10.0.0.9:2380", "MEMBER")
	cmd.Flags().StringVar(&c.peerURLs, "peer-urls", "",
		"comma-separated new peer URLs of the member")
	return cmd
}
