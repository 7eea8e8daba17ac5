package admincmd

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/memberops"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

type memberReplaceCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
	name    string
}

func newMemberReplaceCommand() *cobra.Command {
	c := &memberReplaceCommand{}
	cmd := &cobra.Command{
		Use:   "replace OLD NEW-URL",
		Short: "Replace a member with a new one",
		Long: `Replace the member OLD, given by name or ID, with a new member at NEW-URL (comma-separated peer
URLs). The command adds the new member as a learner and waits until it has started and caught up.
The leader then swaps the two members atomically, so the number of voting members never changes.
The old member's process, if it is running, exits automatically. The new member is always a voter:
to replace a learner with a learner, remove it and add it again.

If you interrupt the wait, the swap still takes place; run the same command again to resume waiting.

NEW-URL may be the old member's URL if that member has lost its data directory and is not running.`,
		Example: `  kvorum member replace node3 http://10.0.0.9:2380
  kvorum member replace 8e9e05c52164694d http://10.0.0.9:2380 -o json`,
		Args: cmdutil.ExactArgs("OLD", "NEW-URL"),
		RunE: c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	cmd.Flags().StringVar(&c.name, "name", "",
		"name of the new member (default: the old member's name)")
	return cmd
}

// jsonMemberReplace is the output of member replace -o json, printed on completion.
type jsonMemberReplace struct {
	ClusterID string             `json:"cluster_id"`
	Old       string             `json:"old"`
	New       string             `json:"new"`
	Members   []memberops.Member `json:"members"`
}

func (c *memberReplaceCommand) run(cmd *cobra.Command, args []string) error {
	peerURLs, err := memberops.PeerURLs(args[1])
	if err != nil {
		return usage.Errorf("NEW-URL: %w", err)
	}
	conn, err := c.connect.Client()
	if err != nil {
		return err
	}
	defer conn.Close()
	r := &memberops.Replacement{
		Conn: conn, Open: c.connect.ClientOf, Timeout: c.connect.Timeout, PeerURLs: peerURLs,
		Name: c.name, Out: cmd.OutOrStdout(),
	}
	if c.output.JSON() {
		r.Out = io.Discard
	}
	if err := r.Begin(cmd.Context(), args[0]); err != nil {
		return err
	}
	done, err := r.Finish(cmd.Context())
	if err != nil {
		return err
	}
	if c.output.JSON() {
		return terminal.PrintJSON(cmd.OutOrStdout(), jsonMemberReplace{
			ClusterID: memberops.ID(done.Header.GetClusterId()), Old: memberops.ID(r.Old),
			New: memberops.ID(r.Added.Id), Members: memberops.List(done.Members),
		})
	}
	fmt.Fprintf(r.Out, "Member %s replaced member %s in cluster %s.\n", memberops.ID(
		r.Added.Id),
		memberops.ID(r.Old), memberops.ID(done.Header.GetClusterId()))
	return nil
}
