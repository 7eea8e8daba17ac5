package admincmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/ops/clusterops"
	"github.com/kvorum/kvorum/internal/ops/snapshotfile"
	"github.com/kvorum/kvorum/internal/storage/restoreplan"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/secret"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

type clusterCreateCommand struct {
	connect clientflags.Flags
	output  terminal.OutputFlag
	req     *clusterspb.ClusterCreateRequest

	space                 clusterSpaceFlags
	snapshot, restore, at string
	revision              uint64
	password              secret.Value
	skipHash              *bool
	dryRun, reviveAccess  bool
}

func newClusterCreateCommand() *cobra.Command {
	c := &clusterCreateCommand{
		req: &clusterspb.ClusterCreateRequest{Settings: new(clusterspb.ClusterSettings)},
	}
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a logical cluster",
		Long: `Create a logical cluster, and wait until it serves clients. Every machine accepts them on the
cluster's port, with the hosts and the TLS settings of the root's client URLs. Without
--root-password or --client-name, anyone who can connect has full access until you enable
authentication in it.

--timeout limits the wait for the first response. An interrupted creation continues in the
background, provided that its data has arrived. "kvorum cluster list" shows the result.`,
		Example: `  kvorum cluster create a --port 24001 --root-password - --autopilot
  kvorum cluster create b --server-name b.kv.example.com --client-name tenant-b --quota 4GiB
  kvorum cluster create c --from-snapshot backup.db
  kvorum cluster create a-restored --from-archive a --at 2026-12-20T14:03:07Z`,
		Args: cmdutil.ExactArgs("NAME"),
		RunE: c.run,
	}
	c.connect.Add(cmd)
	c.output.Add(cmd)
	f, s := cmd.Flags(), c.req.Settings
	f.Uint32Var(&s.Port, "port", 0, "client port on every machine (0: the first unused from 24001)")
	f.StringSliceVar(&s.ServerNames, "server-name", nil,
		"TLS server names that select the cluster on the root's client port")
	f.StringArrayVar(&s.ClientNames, "client-name", nil, "common name of a client certificate "+
		"that reaches only this cluster; other clients are rejected (repeatable)")
	f.Var(&c.password, "root-password", "enable authentication with this "+
		"password for the user root; - reads it from the terminal or standard input")
	c.space.add(cmd)
	f.Uint32Var(&c.req.Replicas, "replicas", 0,
		"number of members (0: three, but one on a single machine, "+
			"and two on a pair with a witness)")
	f.StringSliceVar(&c.req.Machines, "machines", nil,
		"names of the root's members that host the cluster, the preferred leader first")
	f.StringVar(&c.snapshot, "from-snapshot", "",
		"etcd or Kvorum snapshot file to start with; the revision is increased")
	f.Int64Var(&c.req.BumpRevision, "bump-revision", 0, "with --from-snapshot, increase the "+
		"revision by exactly this amount; 0 keeps the history, and issues later revisions again "+
		"(default: a safe amount)")
	c.skipHash = snapshotfile.AddSkipHash(f)
	f.StringVar(&c.restore, "from-archive", "", "name or ID of a logical cluster, which may be "+
		"deleted, whose continuous backup to restore; the revision is increased")
	f.StringVar(&c.at, "at", "", "with --from-archive, the point in time (default: the latest)")
	f.Uint64Var(&c.revision, "rev", 0, "with --from-archive, the revision (0: the latest)")
	cmdutil.AddReviveAccessFlag(cmd, &c.reviveAccess)
	f.BoolVar(&c.dryRun, "dry-run", false, "print the plan of the restore, but change nothing")
	return cmd
}

// readFlags completes the request, except for the size of the snapshot.
func (c *clusterCreateCommand) readFlags(cmd *cobra.Command, name string) (err error) {
	for _, pair := range [][2]string{
		{"at", "from-archive"}, {"rev", "from-archive"}, {"bump-revision", "from-snapshot"},
		{"skip-hash-check", "from-snapshot"},
	} {
		if cmd.Flags().Changed(pair[0]) && !cmd.Flags().Changed(pair[1]) {
			return usage.Errorf("--%s requires --%s", pair[0], pair[1])
		}
	}
	if c.reviveAccess && c.snapshot == "" && c.restore == "" {
		return usage.Errorf("--revive-revoked-access requires --from-snapshot or --from-archive")
	}
	if c.snapshot != "" && c.restore != "" {
		return usage.Errorf("--from-snapshot and --from-archive are mutually exclusive: specify " +
			"only one of them")
	}
	space, err := c.space.read(cmd)
	if err != nil {
		return err
	}
	s := c.req.Settings
	s.Name, s.QuotaBytes = name, space.GetQuotaBytes()
	s.CompactionSeconds, s.Autopilot = space.GetCompactionSeconds(), space.GetAutopilot()
	c.req.SkipHashCheck, c.req.ReviveRevokedAccess = *c.skipHash, c.reviveAccess
	return c.readCommonFlags(cmd, name)
}

// readCommonFlags reads the flags that "cluster restore" has too.
func (c *clusterCreateCommand) readCommonFlags(cmd *cobra.Command, name string) (err error) {
	// An unset variable in a script must not result in an empty or unrestricted cluster.
	for _, name := range []string{"from-snapshot", "from-archive", "at", "server-name",
		"machines"} {
		if f := cmd.Flags().Lookup(name); cmd.Flags().Changed(name) &&
			strings.Trim(f.Value.String(), "[]") == "" {
			return usage.Errorf("--%s is empty: specify a value, or omit the flag", name)
		}
	}
	if c.password == secret.Of("-") {
		text, err := clientflags.AskPassword(cmd, "Root password for "+name+": ", "root-password")
		if err != nil {
			return err
		}
		c.password = secret.Of(text)
	}
	if c.req.RootPassword, err = c.password.Password(); err != nil {
		return usage.Errorf("--root-password %w: specify a value, or omit the flag", err)
	}
	if c.dryRun {
		c.req.DryRun, c.req.Settings = c.req.Settings, new(clusterspb.ClusterSettings)
	}
	if c.restore == "" {
		return nil
	}
	at, err := cmdutil.RestoreTime(c.revision, c.at)
	c.req.Restore = &clusterspb.ClusterRestorePoint{
		Cluster: c.restore, Revision: c.revision, ReviveRevokedAccess: c.reviveAccess,
	}
	if !at.IsZero() {
		c.req.Restore.UnixNanos = at.UnixNano()
	}
	return err
}

func (c *clusterCreateCommand) run(cmd *cobra.Command, args []string) error {
	if err := c.readFlags(cmd, args[0]); err != nil {
		return err
	}
	return c.send(cmd)
}

// send executes the request, and prints its plan and its result.
func (c *clusterCreateCommand) send(cmd *cobra.Command) error {
	operation := "cluster " + cmd.Name()
	file, err := c.openSnapshot(cmd)
	if err != nil {
		return fmt.Errorf("%s: %w", operation, err)
	}
	defer file.Close()
	conn, first, done, err := c.connect.Open(cmd.Context())
	if err != nil {
		return err
	}
	defer done()
	// The creation has no timeout, so check with one that a member responds.
	if _, err := conn.MemberList(first, true); err != nil {
		return clusterops.Error(operation, err)
	}
	p := terminal.NewProgress(cmd.ErrOrStderr())
	planOutput := cmd.ErrOrStderr()
	if c.dryRun && !c.output.JSON() {
		planOutput = cmd.OutOrStdout()
	}
	var plan *restoreplan.Plan
	created, err := conn.ClusterCreateWithPlan(cmd.Context(), c.req, file,
		func(step string) { p.Show("%s", step) },
		func(encoded []byte) {
			if plan = new(restoreplan.Plan); json.Unmarshal(encoded, plan) == nil &&
				len(plan.Stores) == 1 && plan.Stores[0] != nil {
				p.End()
				plan.Print(planOutput)
			}
		})
	switch p.End(); {
	case err != nil:
		return clusterops.Error(operation, c.explainUnknown(err))
	case c.dryRun && c.output.JSON():
		return terminal.PrintJSON(cmd.OutOrStdout(), map[string]any{"plan": plan})
	case c.dryRun:
		return nil
	}
	return c.report(cmd, created, plan)
}

// explainUnknown adds how to find the outcome of a request that the members may still complete.
func (c *clusterCreateCommand) explainUnknown(err error) error {
	switch {
	case c.dryRun || !errors.Is(err, client.ErrUnknown):
		return err
	case c.req.Restore.GetInPlace():
		return progname.Errorf("%w: the restore may still complete in the background. Before you "+
			"retry, run \"kvorum cluster list --deleted\": the new ID has the state creating "+
			"until the restore completes, and the previous ID is then listed as deleted", err)
	}
	return progname.Errorf("%w: the creation may still complete in the background. Before you "+
		"retry, run \"kvorum cluster list\"", err)
}

// report prints the result. plan is nil for an empty cluster.
func (c *clusterCreateCommand) report(
	cmd *cobra.Command, created *clusterspb.LogicalCluster, plan *restoreplan.Plan,
) error {
	name, verb := created.Settings.GetName(), "created"
	if c.req.Restore.GetInPlace() {
		verb = "restored"
	}
	if slices.ContainsFunc(created.Members, func(m *clusterspb.LogicalMember) bool {
		return m.QuotaBytes > 0 && m.SizeBytes >= m.QuotaBytes
	}) {
		progname.Fprintf(cmd.ErrOrStderr(), "warning: the data exceeds the quota, so writes will "+
			"be rejected: run \"kvorum cluster update %s --quota SIZE\"\n", name)
	}
	for _, warning := range created.Warnings {
		if plan == nil || !slices.Contains(plan.Warnings, warning) {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning: "+warning)
		}
	}
	if c.output.JSON() {
		return terminal.PrintJSON(cmd.OutOrStdout(), struct {
			clusterops.Cluster
			Plan *restoreplan.Plan `json:"plan,omitempty"`
		}{clusterops.JSON(created), plan})
	}
	fmt.Fprintf(cmd.OutOrStdout(), "%s logical cluster %s on %s\nendpoints: %s\n", verb, name,
		strings.Join(created.Machines, ", "), strings.Join(created.Endpoints, ","))
	return nil
}

// openSnapshot completes the request, and returns nil without --from-snapshot. It rejects a file of
// another format before it is uploaded.
func (c *clusterCreateCommand) openSnapshot(cmd *cobra.Command) (*os.File, error) {
	if c.snapshot == "" {
		return nil, nil
	}
	if err := snapshotfile.CheckInput(c.snapshot); err != nil {
		return nil, err
	}
	r, done, err := snapshotfile.Open(c.snapshot, *c.skipHash)
	if err != nil {
		return nil, err
	}
	defer done()
	if !cmd.Flags().Changed("bump-revision") {
		last, err := r.LastRevision()
		if err != nil {
			return nil, err
		}
		// Nothing records an earlier restore of this file, but the clock exceeds its revisions.
		c.req.BumpRevision = max(restoreplan.RevisionBump,
			restoreplan.ClockRevision(time.Now())-last)
	}
	info, err := os.Stat(c.snapshot)
	if err != nil {
		return nil, err
	}
	c.req.SnapshotBytes = info.Size()
	return os.Open(c.snapshot)
}
