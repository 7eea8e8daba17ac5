package admincmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/errhint"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// NewLeaderCommand returns "kvorum leader" and its subcommands.
func NewLeaderCommand() *cobra.Command {
	c := &cmdutil.Simple{Do: showLeader}
	cmd := c.Command("leader", "Show the current leader, or transfer leadership",
		`Query every member for the current leader. FOLLOWED BY is the number of voting members that
recognize that leader, including the leader itself. The exit status is 1 if no member is recognized
by a majority.`,
		"  kvorum leader\n  kvorum leader -o json\n  kvorum leader transfer --any")
	cmd.AddCommand(newLeaderTransferCommand())
	return cmd
}

func showLeader(
	c *cmdutil.Simple, ctx context.Context, conn *client.Client, _ []string,
) (*cmdutil.Result, error) {
	leader, _, err := c.Members().Leader(ctx, conn)
	if err != nil {
		return nil, fmt.Errorf("leader: %w", err)
	}
	res := &cmdutil.Result{Object: leader, Failed: leader.ID == ""}
	if leader.ID == "" {
		res.Lines = []string{
			progname.Sprintf("No leader is recognized by a majority of the %d voting members: run "+
				"\"kvorum status\" to check the members", leader.Voters),
		}
		return res, nil
	}
	res.Table.Add("ID", "NAME", "CLIENT URLS", "TERM", "FOLLOWED BY")
	res.Table.Add(leader.ID, memberops.Name(leader.Name), strings.Join(leader.ClientURLs, ","),
		cmdutil.Number(leader.Term), fmt.Sprintf("%d of %d", leader.FollowedBy, leader.Voters))
	return res, nil
}

func newLeaderTransferCommand() *cobra.Command {
	anyMember := false
	c := &cmdutil.Simple{
		Do: func(
			c *cmdutil.Simple, ctx context.Context, conn *client.Client, args []string,
		) (*cmdutil.Result, error) {
			return transfer(ctx, c, conn, args, anyMember)
		},
	}
	cmd := c.Command("transfer MEMBER|--any", "Transfer leadership to another member",
		`Transfer leadership to a voting member and wait until that member is the leader. MEMBER is a name or
ID from "kvorum member list".

The transfer takes a few milliseconds. No data is lost and no request fails.`,
		"  kvorum leader transfer node2\n  kvorum leader transfer 8e9e05c52164694d\n  kvorum "+
			"leader transfer --any")
	cmd.Args = func(_ *cobra.Command, args []string) error {
		switch {
		case anyMember && len(args) > 0:
			return usage.Errorf("leader transfer accepts MEMBER or --any, not both")
		case !anyMember && len(args) != 1:
			return usage.Errorf("leader transfer requires one member name or ID, or --any (see " +
				"kvorum leader transfer --help)")
		}
		return nil
	}
	cmd.Flags().BoolVar(&anyMember, "any", false,
		"transfer leadership to the voting member with the most up-to-date Raft log")
	return cmd
}

func transfer(
	ctx context.Context, c *cmdutil.Simple, conn *client.Client, args []string, anyMember bool,
) (*cmdutil.Result, error) {
	leader, members, err := c.Members().Leader(ctx, conn)
	if err != nil {
		return nil, fmt.Errorf("leader transfer: %w", err)
	}
	if leader.ID == "" {
		return nil, usage.Unavailable(progname.Errorf("leader transfer: the cluster has no " +
			"leader: check \"kvorum status\" and retry once a leader is elected"))
	}
	to, err := c.Members().Successor(ctx, members, leader, args, anyMember)
	if err != nil {
		return nil, err
	}
	res := &cmdutil.Result{
		Object: map[string]string{"from": leader.ID, "to": memberops.ID(to.ID), "name": to.Name},
	}
	if memberops.ID(to.ID) == leader.ID {
		res.Lines = []string{
			fmt.Sprintf("%s (%s) is already the leader", memberops.Name(to.Name),
				memberops.ID(to.ID)),
		}
		return res, nil
	}
	if _, err := c.Members().MoveLeader(ctx, conn, to.ID); err != nil {
		return nil,
			fmt.Errorf("leader transfer to %s: %w", memberops.Name(to.Name), transferError(err))
	}
	res.Lines = []string{
		fmt.Sprintf("leadership transferred from %s (%s) to %s (%s)", memberops.Name(leader.Name),
			leader.ID,
			memberops.Name(to.Name), memberops.ID(to.ID)),
	}
	return res, nil
}

// transferError gives a failed transfer exactly one remedy. The client describes a transfer with an
// unknown outcome as a write, so only the cause of such an error is kept.
func transferError(err error) error {
	remedy := progname.Adapt(`check "kvorum status", then retry or choose another member`)
	cause, fromMember := errors.AsType[interface {
		error
		GRPCStatus() *status.Status
	}](err)
	switch {
	case fromMember && errors.Is(err, client.ErrUnknown):
		return usage.Unavailable(
			fmt.Errorf("%s; the leader may still change: %s", cause.Error(), remedy))
	case fromMember && errhint.For(err) == "":
		return fmt.Errorf("%w: %s", err, remedy)
	}
	return err
}
