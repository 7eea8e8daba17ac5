package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/status"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/api/errhint"
	"github.com/kvorum/kvorum/internal/cli/memberops"
)

func newLeaderCommand() *cobra.Command {
	c := &simpleCommand{do: showLeader}
	cmd := c.command("leader", "Show the current leader",
		`Query every member for the current leader. FOLLOWED BY is the number of voting members that
recognize that leader, including the leader itself. The exit status is 1 if no member is recognized
by a majority. To change the leader, use "kvorum leader transfer".`,
		"  kvorum leader\n  kvorum leader -o json\n  kvorum leader transfer --any")
	cmd.AddCommand(newLeaderTransferCommand())
	return cmd
}

func showLeader(
	c *simpleCommand, ctx context.Context, conn *client.Client, _ []string,
) (*commandResult, error) {
	leader, _, err := c.members().Leader(ctx, conn)
	if err != nil {
		return nil, fmt.Errorf("leader: %w", err)
	}
	res := &commandResult{object: leader, failed: leader.ID == ""}
	if leader.ID == "" {
		res.lines = []string{
			fmt.Sprintf("No leader is recognized by a majority of the %d voting members: run "+
				"\"kvorum status\" to check the members", leader.Voters),
		}
		return res, nil
	}
	res.table.Add("ID", "NAME", "CLIENT URLS", "TERM", "FOLLOWED BY")
	res.table.Add(leader.ID, memberops.Name(leader.Name), strings.Join(leader.ClientURLs, ","),
		number(leader.Term), fmt.Sprintf("%d of %d", leader.FollowedBy, leader.Voters))
	return res, nil
}

func newLeaderTransferCommand() *cobra.Command {
	anyMember := false
	c := &simpleCommand{
		do: func(
			c *simpleCommand, ctx context.Context, conn *client.Client, args []string,
		) (*commandResult, error) {
			return c.transfer(ctx, conn, args, anyMember)
		},
	}
	cmd := c.command("transfer MEMBER|--any", "Transfer leadership to another member",
		`Transfer leadership to a voting member and wait until that member is the leader. MEMBER is a name
or ID from "kvorum member list". With --any, the most up-to-date voting member is chosen.

The transfer takes a few milliseconds. No data is lost and no request fails.`,
		"  kvorum leader transfer node2\n  kvorum leader transfer 8e9e05c52164694d\n  kvorum "+
			"leader transfer --any")
	cmd.Args = func(_ *cobra.Command, args []string) error {
		switch {
		case anyMember && len(args) > 0:
			return usageErrorf("leader transfer accepts MEMBER or --any, not both")
		case !anyMember && len(args) != 1:
			return usageErrorf("leader transfer requires one member name or ID, or --any (see " +
				"kvorum " +
				"leader transfer --help)")
		}
		return nil
	}
	cmd.Flags().BoolVar(&anyMember, "any", false,
		"transfer leadership to the voting member with the most up-to-date Raft log")
	return cmd
}

func (c *simpleCommand) transfer(
	ctx context.Context, conn *client.Client, args []string, anyMember bool,
) (*commandResult, error) {
	leader, members, err := c.members().Leader(ctx, conn)
	if err != nil {
		return nil, fmt.Errorf("leader transfer: %w", err)
	}
	if leader.ID == "" {
		return nil,
			fmt.Errorf("leader transfer: the cluster has no leader: check \"kvorum status\" and " +
				"retry once a leader is elected")
	}
	to, err := c.members().Successor(ctx, members, leader, args, anyMember)
	if err != nil {
		return nil, err
	}
	res := &commandResult{
		object: map[string]string{"from": leader.ID, "to": memberops.ID(to.ID), "name": to.Name},
	}
	if memberops.ID(to.ID) == leader.ID {
		res.lines = []string{
			fmt.Sprintf("%s (%s) is already the leader", memberops.Name(to.Name),
				memberops.ID(to.ID)),
		}
		return res, nil
	}
	if _, err := c.members().MoveLeader(ctx, conn, to.ID); err != nil {
		return nil,
			fmt.Errorf("leader transfer to %s: %w", memberops.Name(to.Name), transferError(err))
	}
	res.lines = []string{
		fmt.Sprintf("leadership transferred from %s (%s) to %s (%s)", memberops.Name(leader.Name),
			leader.ID,
			memberops.Name(to.Name), memberops.ID(to.ID)),
	}
	return res, nil
}

// transferError gives a failed transfer exactly one remedy. The client describes a transfer with an
// unknown outcome as a write, so only the cause of such an error is kept.
func transferError(err error) error {
	const remedy = "check \"kvorum status\", then retry or choose another member"
	cause, fromMember := errors.AsType[interface {
		error
		GRPCStatus() *status.Status
	}](err)
	switch {
	case fromMember && errors.Is(err, client.ErrUnknown):
		return fmt.Errorf("%s; the leader may still change: %s", cause.Error(), remedy)
	case fromMember && errhint.For(err) == "":
		return fmt.Errorf("%w: %s", err, remedy)
	}
	return err
}
