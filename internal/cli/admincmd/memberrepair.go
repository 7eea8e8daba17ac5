package admincmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/metadata"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cluster/rpcext"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
)

// jsonRepair is the output of member repair -o json.
type jsonRepair struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// Repaired is false if the database had no known corruption.
	Repaired bool `json:"repaired"`
}

func newMemberRepairCommand() *cobra.Command {
	var cmd *cobra.Command
	c := &cmdutil.Simple{Do: func(
		_ *cmdutil.Simple, ctx context.Context, conn *client.Client, args []string,
	) (*cmdutil.Result, error) {
		list, err := conn.MemberList(ctx, false)
		if err != nil {
			return nil, fmt.Errorf("member repair %s: %w", args[0], err)
		}
		m, err := memberops.Find(memberops.FromEtcdList(list.Members), args[0])
		if err != nil {
			return nil, err
		}
		if !cmd.Flags().Changed("timeout") { // the duration depends on the size of the database
			ctx = cmd.Context()
		}
		bar := terminal.NewProgress(cmd.ErrOrStderr())
		defer bar.End()
		bar.Show(`repairing %s; "%s status" shows the progress`, m.Name, progname.Name())
		return repairMember(ctx, conn, jsonRepair{ID: memberops.ID(m.Id), Name: m.Name})
	}}
	cmd = c.Command("repair MEMBER",
		"Replace a member's corrupt database with another member's copy",
		`Make a running member, given by name or ID, fetch a new database from another member. Use it if
"kvorum status" reports a corrupt database. With --autopilot, members do this automatically.

A database without known corruption is left unchanged.

The repair continues if the command is interrupted.`,
		"  kvorum member repair b", "MEMBER")
	// A corrupt member cannot authenticate the request, and is the default endpoint on its machine.
	cmd.PreRunE = func(*cobra.Command, []string) error {
		web, err := c.Connect.HTTP()
		if endpoints := c.Connect.List(); err == nil && len(endpoints) == 1 {
			if _, others := web.Probe(cmd.Context(), endpoints[0]); len(others) > 0 {
				c.Connect.Endpoints = strings.Join(append(endpoints, others...), ",")
			}
		}
		return err
	}
	return cmd
}

func repairMember(ctx context.Context, conn *client.Client, r jsonRepair) (*cmdutil.Result, error) {
	resp, err := conn.Defragment(metadata.AppendToOutgoingContext(ctx, rpcext.RepairKey, r.ID))
	// The response to an ordinary defragmentation has no header, or from etcd 3.8 on, a term.
	if err == nil && (resp.Header == nil || resp.Header.RaftTerm != 0) {
		err = errors.New("the endpoint does not support repairs: upgrade it, or replace the member")
	}
	if err != nil {
		return nil, fmt.Errorf("member repair %s: %w", r.Name, err)
	}
	line := "member %s has no known corruption; nothing was changed"
	if r.Repaired = resp.Header.MemberId != 0; r.Repaired {
		line = "member %s is repaired; check its disk, and then delete its state/corrupt-db-* files"
	}
	return &cmdutil.Result{Object: r, Lines: []string{fmt.Sprintf(line, r.Name)}}, nil
}
