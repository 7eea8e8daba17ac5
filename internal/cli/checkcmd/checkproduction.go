package checkcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/cli/servecmd/provision"
	"github.com/kvorum/kvorum/internal/cli/statuscmd"
	"github.com/kvorum/kvorum/internal/cluster/health"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

func newCheckProductionCommand() *cobra.Command {
	var connect clientflags.Flags
	var output terminal.OutputFlag
	cmd := &cobra.Command{
		Use:   "production",
		Short: "Apply the production checklist to a running cluster",
		Long: `Check TLS, authentication, logical clusters, redundancy, backups, compaction, memory budgets and
autopilot, and compare the members' settings. The findings of "kvorum status", and of every member's
startup checks, are included. Every member also tests its access to the backup.

The command requires the root role, and changes nothing. The exit status is 0 if there are at most
warnings.`,
		Example: "  kvorum check production\n  kvorum check production -o json",
		Args:    cmdutil.ExactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			findings, err := checkProduction(cmd.Context(), &connect)
			if err != nil {
				return fmt.Errorf("check production: %w", err)
			}
			out, passed := cmd.OutOrStdout(), findings.Healthy()
			if output.JSON() {
				err = terminal.PrintJSON(out, map[string]any{"passed": passed,
					"findings": findings})
			} else if statuscmd.PrintFindings(out, findings); passed {
				fmt.Fprintln(out, "the cluster passes the production checklist")
			}
			if err == nil && !passed {
				return cmdutil.ReportedError{}
			}
			return err
		},
	}
	connect.Add(cmd)
	output.Add(cmd)
	return cmd
}

func checkProduction(ctx context.Context, connect *clientflags.Flags) (health.Findings, error) {
	checker, err := statuscmd.NewChecker(connect)
	if err != nil {
		return nil, err
	}
	checker.Bundle, checker.Preflight = true, true
	r, err := checker.Check(ctx)
	isEmpty := func(f health.Finding) bool { return f.Code == health.BackupEmpty }
	if err == nil && r.Findings.Healthy() && slices.ContainsFunc(r.Findings, isEmpty) {
		// That finding predates the test of the backup, which has waited for the first snapshot.
		r, err = checker.Check(ctx)
	}
	switch {
	case err != nil:
		return nil, err
	case slices.ContainsFunc(r.Facts.Root.Members, func(m health.Member) bool { return m.Logical }):
		return nil, usage.Errorf("this is a logical cluster: set --endpoints to the root")
	case len(r.Bundle) == 0 && r.BundleErr != nil:
		return nil, fmt.Errorf("failed to read the settings, which requires the root role: %w",
			r.BundleErr)
	}
	reviews := make(map[string]*health.Review)
	for id, data := range r.Bundle {
		var part struct{ Production *health.Review }
		if json.Unmarshal(data, &part) == nil { // otherwise, the member is reported as unchecked
			reviews[id] = part.Production
		}
	}
	observed, err := observeAccess(ctx, connect, len(r.Facts.Logical) > 0)
	err = errors.Join(err, addWithdrawn(reviews, checker.InitDir))
	if err != nil {
		observed = append(observed,
			health.Observation{Code: health.Incomplete, Severity: health.Error,
				Detail: err.Error()})
	}
	all := health.CheckProduction(r.Facts, reviews, observed)
	all.AddClientFlags(checker.Flags)
	all.AddRenewal(checker.InitDir)
	return all, nil
}

// addWithdrawn adds to each review what the member still accepts, although the directory from
// "kvorum init" has withdrawn it. If dir is "", it does nothing.
func addWithdrawn(reviews map[string]*health.Review, dir string) error {
	if dir == "" {
		return nil
	}
	withdrawn, err := provision.ReadWithdrawn(dir)
	if err != nil {
		return err
	}
	for _, review := range reviews {
		if review != nil {
			review.Observed = append(review.Observed, withdrawn.Check(review.Accepted)...)
		}
	}
	return nil
}

// observeAccess finds the stores without access control.
func observeAccess(
	ctx context.Context, connect *clientflags.Flags, hasLogical bool,
) (all []health.Observation, _ error) {
	c, ctx, done, err := connect.Open(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	status, err := client.AuthRequest(ctx, c, pb.AuthClient.AuthStatus, new(pb.AuthStatusRequest))
	if err == nil && !status.Enabled {
		all = append(all, health.Observation{Code: health.AuthDisabled})
	}
	if err != nil || !hasLogical {
		return all, err
	}
	list, err := c.ClusterList(ctx, new(clusterspb.ClusterListRequest))
	for _, l := range list.GetClusters() {
		if l.Open {
			all = append(all, health.Observation{Code: health.TenantOpen,
				Detail: l.Settings.GetName()})
		}
	}
	return all, err
}
